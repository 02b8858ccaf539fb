"""Judges whether backups have left the bucket although retention keeps them. It keeps no state.

A finding (`Vanished`) names one lost backup, and a time before the loss. With that time, `--as-of` reads the backups
from the old versions in the bucket. When in doubt, nothing is stated: design.md, section 7.3, lists what is missed.
"""
