"""Keeps a return to older data from bringing a lock back."""
