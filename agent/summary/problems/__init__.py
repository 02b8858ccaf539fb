"""Finds what is wrong with the cluster, with one file for each subject. `verdict.py` puts the problems in order."""
