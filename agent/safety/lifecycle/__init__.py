"""Safety checks for lifecycle hooks, termination and hung instances."""
