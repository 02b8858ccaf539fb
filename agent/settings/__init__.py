"""The operator's settings. Start with `schema`, which declares them all.

`loading` reads the values, `kinds` and `validation` check them, `policy` selects those that rules read, and `printing`
writes the example file.
"""
