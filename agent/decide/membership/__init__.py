"""Rules that start, join, promote, restart, fence and remove members."""
