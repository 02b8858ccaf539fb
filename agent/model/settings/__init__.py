"""What the settings must satisfy across a cluster: equal values, and features that work together."""
