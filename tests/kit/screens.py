"""The lines of `status` as plain text."""

from agent.cli.status.screen import fact_lines
from agent.summary.display.agent_facts import agent_facts


def agent_lines(status, *, verbose=False):
    """Return the lines about the agent whose `/status` it is."""
    return [line.text for line in fact_lines(agent_facts(status, verbose=verbose))]
