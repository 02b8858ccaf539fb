"""Rules that form the first cluster, and start the initial members of each generation."""
