"""Safety checks for joining, promoting, restarting, fencing and removing members."""
