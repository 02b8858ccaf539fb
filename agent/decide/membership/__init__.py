"""Rules that join, promote, restart, fence and remove members."""
