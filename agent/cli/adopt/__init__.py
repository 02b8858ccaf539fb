"""`adopt` and `release`: a handover of a running cluster to this group, or from it."""
