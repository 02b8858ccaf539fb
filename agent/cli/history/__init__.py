"""`history`: what has changed in the cluster."""
