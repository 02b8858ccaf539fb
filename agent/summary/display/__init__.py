"""Prepares a finished summary for the terminal and the status page, on an instance or away from one."""
