"""Builds clients from the settings, for the daemon and for the commands."""
