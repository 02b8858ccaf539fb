"""Takes the member of a terminating instance out of the cluster without losing data, then completes its hook.

An instance counts as terminating in three cases. A stopped agent or a reboot is not one of them.
- Auto Scaling terminates it: `autoscaling/target-lifecycle-state` in IMDS is `Terminated`, and a hook delays the end.
- Auto Scaling returns it to the warm pool (`Warmed:Stopped`, for example), with the same hook. Its data is quarantined
  before the instance stops.
- AWS reclaims a spot instance: `spot/instance-action` is `terminate`. The steps are the same, but there is no hook.

`s.terminating` covers all three, and `s.group_terminates` the first two. Both trust the last answer while IMDS is
silent, so a step that cannot be undone needs `s.imds_reports_termination`. `s.time_left` is None without a spot notice.

    this member             condition                         action
    learner                 a quorum answers                  remove it
    voter                   all other voters' data differs    wait for a new voter, which copies this member's data
    leader                  a quorum, and a voter remains     transfer leadership to the one with the highest index
    leader                  all other voters terminate too    wait until they have left
    voter                   a standby learner is in sync      promote it, if fewer voters would remain than wanted
    voter                   two voters would be missing       wait for a new voter, up to REPLACEMENT_TIMEOUT
    voter                   another's reboot needs its vote   wait until that is back, up to REPLACEMENT_TIMEOUT
    voter                   a quorum without it               remove it
    voter                   no quorum without it              wait: the quorum lasts as long as this member does
    only voter              a standby learner is in sync      promote it
    only voter              desired capacity above 0          wait for a new voter, until a spot notice runs short
    only voter              desired capacity 0, or no time    stop etcd, save its whole raft log as a snapshot
    raft log is saved       no quorum                         fence the disk: the next instance restores the snapshot
    known to be removed     desired capacity 0                fence the disk, even if the last voter has stopped
    behind a snapshot       the generation is proven lost     complete the hook, if no instance remains to recover
    fenced, never joined    -                                 complete the hook

"Behind a snapshot" means that a snapshot is a better source than this disk. That row is decided in
`agent.decide.recovery.next_generation`.

During a wait the agent sends heartbeats for the hook and keeps taking snapshots. It never completes the hook while its
disk holds data that the cluster may need. AWS terminates the instance at the hook's limit (48 h, or 100 times its
timeout if that is less), unless the group retains it (docs/tasks/terraform.md).

A spot instance that EC2 stops or hibernates keeps its disk. It stays a member, and only transfers leadership. A
rebalance recommendation is only shown as a metric and by `status`. With capacity rebalancing, the group launches
another instance and terminates this one through its hook; without it, the instance may run for days.

    leaving        the usual rule, `leave`, and its steps
    only_voter     how the only voter saves its data
    successors     which members take over the leadership and the vote
    voter_counts   how many voters must stay, and in which order they go down
    deadlines      how long the instance may still wait
"""
