"""Gathers what the summary needs from etcd, AWS and the other agents. `agent.summary` then makes it, without effects.

`summary_watch.py` is the thread, and `summariser.py` does the work of one refresh. The other files each keep the state
of one check between two refreshes.
"""
