"""The client for etcd's gRPC API. It translates etcd's errors, and every call has a time limit."""
