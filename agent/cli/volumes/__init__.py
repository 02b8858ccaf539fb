"""`volumes` and `new-volume`: kept volumes for an operator, and what root does with one at boot and at termination."""
