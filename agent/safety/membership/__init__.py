"""Safety checks for starting, joining, promoting, restarting, fencing and removing members."""
