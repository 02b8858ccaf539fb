"""`etcdctl`: runs etcd's own client as the cluster's administrator."""
