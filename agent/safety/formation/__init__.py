"""Safety checks for the first cluster, and for the start of initial members."""
