"""Checks and plans for a change of etcd's version."""
