"""The lab's own clients of etcd."""
