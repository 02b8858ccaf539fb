"""EC2 and EBS in the emulated AWS: the states of instances and volumes, and their data."""
