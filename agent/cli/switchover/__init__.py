"""`switchover`: transfers raft leadership."""
