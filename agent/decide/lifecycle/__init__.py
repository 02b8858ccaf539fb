"""Rules that follow Auto Scaling: launch, termination, replacement of instances and scale-in protection."""
