"""The keys of a snapshot, for `snapshot`, `space` and `give-back`.

`index` sorts them on disk. Its users take them as streams in the order of keys, so that memory does not grow with
the data.
"""
