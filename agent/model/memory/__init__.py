"""What an agent remembers between rounds: since when each condition has held, what it last read, and what it tried.

Memory is a value with one part for each subject. Each part has a module here, and an `after` method that returns
its next value. Times are monotonic. None means never seen, or no longer the case.

A restart of the agent loses the memory, which only costs time: every fact that decides anything is on disk, in etcd or
in the bucket. There is one exception. During an outage, the memory may be all that knows of an instance that EC2's
listings omit (`expected_instances`). A restarted agent waits for that instance only if a report or a listing names it.
"""

from agent.model.memory.update import Memory, groups_are_due, remember, remember_hold, remember_probe, remember_result

__all__ = ["Memory", "groups_are_due", "remember", "remember_hold", "remember_probe", "remember_result"]
