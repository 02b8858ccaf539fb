"""The checks of `adopt`: whether this group can join a running cluster that no agent formed.

`preflight.py` runs them in order. `old_cluster.py` reads the facts that several of them need. A read that only one
subject needs is in that subject's file, which then has the same parts as a subject of `doctor`.
"""
