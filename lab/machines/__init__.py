"""The local processes, folders and addresses that stand in for instances."""
