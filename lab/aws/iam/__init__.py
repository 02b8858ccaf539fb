"""IAM in the emulated AWS: which calls a role may make."""
