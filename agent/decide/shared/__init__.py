"""What the rules of several subjects ask. Nothing here imports a subject."""
