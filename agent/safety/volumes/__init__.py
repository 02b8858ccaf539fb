"""Safety checks for kept volumes."""
