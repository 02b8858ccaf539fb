"""Rules that follow Auto Scaling: termination, root volume replacement and scale-in protection."""
