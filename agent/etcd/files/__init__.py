"""Reads etcd's database and write-ahead log without etcd."""
