"""The keys in a snapshot: what they fill, how two snapshots differ, and how to write them back to a cluster.

`index` sorts a snapshot's keys on disk. The other modules take them as streams in the order of keys, so that memory
does not grow with the data.
"""
