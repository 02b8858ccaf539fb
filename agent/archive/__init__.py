"""The log archive (`agent.model.bucket.log_archive`): shipping, searching, replaying and expiring its chunks.

These modules know the bucket, etcd and its files only by their interfaces, so the simulation runs them unchanged.
"""
