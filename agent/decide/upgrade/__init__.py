"""Rules and checks for a change of etcd's version."""
