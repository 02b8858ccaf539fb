"""The roll call, by which agents show that they were all without a leader at one moment. A proof of loss needs that.

Reports are written at different times, so together they need not describe any one moment. For example:

- A reports that it sees no leader.
- A is then elected, with the vote of B.
- B loses its data, and only then reports.

Both reports are true, but they hide that there was a leader in between. There are two ways to rule that out. One is to
wait until every agent has seen no leader for `leaderless_grace`. That is longer than the age of any fresh report, so
the agents' times without a leader overlap. The other is a roll call, which needs no wait. It relies on the order of
reads and writes:

1. An agent lists the fleet, and finds a report of every instance that is not terminated. Each says since when its
   agent has seen no leader. The roll call is a digest of these instances and times.
2. In a later round it reads its own etcd and disk again, and reports them with that digest.

Suppose that every report has the digest of the present listing and reports. Then each agent took step 2 after every
termination, and after every other agent had lost its leader. An agent that has seen a leader since then reports a new
time, which changes the digest.
The times are only compared for equality, so clocks may differ.

A listing that omits an instance gives another digest. So if even one agent lists that instance, the digests differ.
There is no roll call while a group has fewer instances than it wants: the listing may have omitted one that has data.
"""

from collections.abc import Iterable
from hashlib import sha256

from agent.model.aws.fleet import Fleet
from agent.model.bucket.generation import FiledReport
from agent.model.ids import InstanceId


def called_instances(fleet: Fleet) -> list[InstanceId]:
    """Return the instances that must report, sorted: all that may have data, even if only Auto Scaling lists them."""
    return sorted(
        (*(instance.id for instance in fleet.instances if fleet.may_hold_data(instance)), *fleet.undescribed_with_data)
    )


def roll_call(fleet: Fleet, filed: Iterable[FiledReport]) -> str:
    """Return the digest of this listing and these reports, or "" if there can be no roll call.

    There is none unless the groups are known to have all their instances, and each of the `called_instances` has
    reported that it sees no leader.
    """
    since = {entry.report.instance: entry.report.leaderless_since for entry in filed}
    names = called_instances(fleet)
    times = [f"{name} {at.isoformat()}" for name in names if (at := since.get(name)) is not None]
    if len(times) < len(names) or not fleet.is_at_capacity:
        return ""
    return sha256("\n".join(times).encode()).hexdigest()[:32]  # 128 bits
