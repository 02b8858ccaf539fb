"""`status`: prints the cluster's summary, which `agent.summary` makes."""
