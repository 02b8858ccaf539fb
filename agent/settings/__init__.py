"""The operator's settings. Start with `schema`, which declares them all.

`loading` reads the values, `kinds` and `validation` check them, `doubts` finds what deserves a warning, `policy`
selects those that rules read, and `printing` writes the example file.
"""
