"""Carries out `adopt` and `release`: reads the facts, and makes the change that `decide.handover.steps` chooses."""
