"""Rules that alert the operator and change nothing, because facts or settings contradict each other."""
