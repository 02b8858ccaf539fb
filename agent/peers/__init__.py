"""The other instances: at which address to reach their etcd, and what their agents report."""
