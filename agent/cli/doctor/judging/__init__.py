"""Turns the facts that `looking` has read into findings. Pure."""
