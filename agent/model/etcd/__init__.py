"""Values of etcd: members, their status, accounts, versions and flags."""
