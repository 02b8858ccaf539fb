"""The polling intervals, chosen so that a steady state costs almost no requests. `agent.loop.facts` assigns them.

Every round reads the local disk, process and etcd. The leader's agent also reads the other members' status. AWS is read
while something is in progress, or when an interval has passed. A rule does not apply if a fact that it needs was not
read, so a mistake here costs time and never safety.

A `_…_every` function returns the interval of one read, or None for no read. Its first case that applies decides. It is
called before the reads of AWS, so `observed` has only the local facts, and the other members' status if they were
asked. The rest comes from `memory`. `observed.local` is the local etcd's status, and `observed.membership` is known
only if a quorum has answered through that etcd.

    bucket, fleet, services   those functions, by what is read
    conditions                the states of the local member that several of them test, and the loop's reads too
    timing                    whether an interval has passed, and how one grows
    pauses                    the time between rounds

The policy offers these intervals, here with their defaults:

    busy_interval              250 ms   between rounds while a change is in progress; it grows to `patient_interval`
    trouble_interval           2 s      between listings during a change; it grows to `patient_trouble_interval`
    loop_interval              3 s      between rounds while no action is needed
    patient_interval           5 s      for a read that something waits for, perhaps for long
    patient_trouble_interval   15 s     for a read that is less urgent, or costs more
    fleet_interval             1 min    between the leader's listings while all is well
    groups_interval            5 min    between its reads of the groups
    head_interval              5 min    between a serving member's checks for a newer generation
"""
