"""What the rules of several subjects ask. The table names nothing here, and nothing here imports a subject."""
