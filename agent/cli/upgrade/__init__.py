"""`upgrade`: the steps to another version of etcd."""
