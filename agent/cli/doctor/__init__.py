"""`doctor`: finds problems that would keep the agent from working on this machine."""
