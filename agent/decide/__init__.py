"""The rules: pure functions in an ordered table. The first rule that applies decides what a round does."""

from agent.decide.table import RULES, Rule, decide

__all__ = ["RULES", "Rule", "decide"]
