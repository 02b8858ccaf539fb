"""The instance metadata service of the emulated AWS."""
