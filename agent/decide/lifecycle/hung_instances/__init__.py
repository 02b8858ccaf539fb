"""Ends the deadlock between a hung instance and a group that launches a replacement before it terminates an instance.

Such a group terminates an unhealthy instance only once its replacement is in service. But the replacement's launching
hook waits until it is a member, and it cannot become one while that instance hangs. So the replacement completes its
hook without a member, and the group carries out its own decision. No agent marks or terminates an instance here.
The rule runs on the replacement: "this instance" is the one that launches.

An instance is *hung* if it is in service, files no report, and its group lists it as unhealthy. *Unhealthy* is the
group's verdict alone: the instance's etcd may work.

    rule             chooses between the two deadlocks
    with_quorum      a silent voter keeps the replacement from joining
    without_quorum   the recovery waits for the hung instances' termination
    group_choice     whether the group could terminate an instance whose data is needed
    launching_hook   what both deadlocks share: the waiting hook, its completion, and the alert
"""
