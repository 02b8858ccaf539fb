"""Brings back the stopped or hung members of a lost quorum, before their group deletes their disks.

A *revival* is one start or reboot of such an instance. The group still replaces it, but its member first passes its
data on. If the boot does not cure the fault, nothing more is tried: the group terminates the instance, and the agents
recover from what is left.

    rule         the steps: claim the call in the bucket, make it, and write its answer
    hooks        keeps the terminating hooks waiting until the boot has had its chance
    hindrances   what delays a boot, and what rules it out
    candidates   which instances may be booted, and the evidence that the quorum is lost
    progress     what has come of each revival, for the rules and for `status`
"""
