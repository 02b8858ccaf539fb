"""`give-back`: writes deleted keys, or a Kubernetes namespace, back to the running cluster."""
