"""Rules for a member whose instance runs, but whose etcd crashes, or whose disk fails, is slow or hangs."""
