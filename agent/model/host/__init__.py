"""Values of this instance: its disk, its etcd process, its quarantine and its certificates."""
