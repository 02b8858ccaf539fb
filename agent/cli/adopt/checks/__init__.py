"""The checks of `adopt`: whether this group can join a running cluster that no agent formed."""
