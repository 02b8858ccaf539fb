"""Reads the cluster that `adopt` is given. Only `probe.py` changes anything, and undoes it."""
