"""Auto Scaling in the emulated AWS: groups, hooks, refreshes and warm pools."""
