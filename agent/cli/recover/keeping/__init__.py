"""What a restore takes from the cluster that it replaces, and not from its source: locks and accounts.

`kept.py` has the value that says what is kept, and `steps.py` applies it. `locks.py` and `accounts.py` plan its parts.
"""
