"""The control loop. Each round observes, decides, runs the safety checks and carries out one action."""
