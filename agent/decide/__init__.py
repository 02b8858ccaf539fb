"""The rules: pure functions in an ordered table. The first rule that applies decides what a round does."""

from agent.decide.polling import Reads, facts_to_read
from agent.decide.table import RULES, Rule, decide

__all__ = ["RULES", "Reads", "Rule", "decide", "facts_to_read"]
