"""Values of AWS: the fleet, lifecycle states, volumes, DNS records, target groups and hazards."""
