"""Rules that form the first cluster, and the choice of initial members for the record of any generation."""
