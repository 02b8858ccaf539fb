"""Decides which volume an instance attaches, and whether a volume is new. Pure."""
