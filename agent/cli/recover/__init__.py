"""`recover`: manual recovery, for when the agents cannot prove that the cluster is lost."""
