"""`replace`: retires one member, and waits for its successor."""
