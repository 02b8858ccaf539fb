"""Safety checks: they can reject a dangerous action, and they share no logic with the rules."""
