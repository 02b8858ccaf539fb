"""`auth`: switches etcd's authentication on and off."""
