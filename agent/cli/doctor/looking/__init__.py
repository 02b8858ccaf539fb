"""Reads facts about this machine, AWS and the other instances. Each read can fail independently."""
