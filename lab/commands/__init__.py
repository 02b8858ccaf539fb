"""`etcd-asg-agent lab …`, and the programs that `lab on` provides on an instance."""
