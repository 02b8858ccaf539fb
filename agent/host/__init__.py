"""This instance: its disk, its etcd binary and its etcd process."""
