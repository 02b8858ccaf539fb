"""Operating system services that know nothing of etcd or AWS: the clock, durable files, journald, routes."""
