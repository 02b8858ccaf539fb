"""What the safety checks of several subjects ask."""
