"""Rules that prove a quorum lost for good, and restore the cluster as the next generation."""
