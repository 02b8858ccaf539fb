"""`snapshot`: the snapshots in the bucket, their keys, and the points in time between them."""
