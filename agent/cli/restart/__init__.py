"""`restart`: restarts the members' etcd in turn."""
