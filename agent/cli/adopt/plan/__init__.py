"""Chooses the next step of a handover. Pure."""
