"""Rules that prove that a quorum is permanently lost, and restore the cluster as the next generation."""
