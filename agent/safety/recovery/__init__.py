"""Safety checks for the proof of loss and the next generation."""
