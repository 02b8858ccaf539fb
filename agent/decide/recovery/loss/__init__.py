"""Proof that a generation is lost: no etcd can ever again elect a leader from its remaining data.

Recovery replaces a cluster, so a lack of answers is not enough: members behind a broken switch are not lost. The proof
argues about disks instead. `judge_loss` checks six conditions:

1.  All reports cover one moment without a leader. Either of these shows that:
    - every reporting agent has seen no leader for all of `leaderless_grace`;
    - all have answered the same roll call, and no known member has lost its data on a live instance.
    A learner's view does not count: it never campaigns, and it names its last leader for as long as it runs.
2.  Every live instance has a fresh report, and none sees a leader. This includes an instance that is missing from this
    listing if its group or an earlier listing showed it (`agent.model.memory.expected_instances`).
3.  Every member named by a report or by the newest manifest is accounted for. If no data has a member list, so is every
    initial member and every voter of `formed.json`. A member is accounted for if one of these is true:
    - a reporting instance has its data;
    - its instance reports that it has no data and cannot start;
    - its instance is proven terminated;
    - an operator has excluded it;
    - a later member list shows that it had left (`former_members`, which has that part of the argument).
4.  For *each* surviving member, the voters of *its own* applied member list that still have data are not a quorum.
    Parked data is neither a vote nor a candidate: it starts only after a quorum has answered.
5.  Every kept volume that the ledger has in use is named by a fresh report, or an operator has excluded it by its ID.
    The data on it may be the only copy of an acknowledged write.
6.  No handover is open, or an operator has excluded `unmanaged`. Members without an agent file no reports, and may have
    a quorum of their own. One that a quorum has removed is accounted for, but still counts as a vote in (4).

Why this is safe. A candidate is elected under the member list that it has applied: in etcd's raft a membership change
counts once it is applied, and a member does not campaign while a committed change is unapplied. (So a report with
pending changes blocks the proof.) Only a process that runs on a member's data can vote. To win, a surviving member
therefore needs a quorum of its own list among the surviving members. By (2) and (3), every member that has data or
could get any has reported. By (4), none of them reaches a quorum. No change is committed without a leader, so the
member lists cannot change any more and the result is permanent.

Details:

- Reports must be newer than every known termination. A member that was just terminated may have led the others and
  changed their lists after they last reported.
- Reports must overlap. Otherwise two members could elect a leader after the first has reported, and the second could
  lose its data before it reports. The grace period is longer than a report stays fresh, so all reports cover one moment
  without a leader. A roll call shows such a moment directly (`agent.model.memory.roll_call`).
- A roll call relies on a listing, which may lag. Say D joins, and then A loses its data. If A was terminated, any
  complete listing that shows this also shows D, so the proof waits for D's report. But if A lost its data on a live
  instance, A's report can say so while the listing still lacks D. The proof then waits for the grace period instead.
- A member can use two lists: the applied one and, after a restart, the one at raft's stored commit index, which reaches
  the disk late. A report has both if they differ, and (3) and (4) check both.
- Learners are accounted for too. One may have been promoted since, and its own list may be the one with a quorum.
- An initial member blocks if it may still start, or has only just created its raft log: it can restore the quorum.
- An instance that EC2 has not known for five minutes is terminated if it is over an hour old, because EC2 lags only for
  a new one. It is as old as this agent's knowledge of it, its generation's record, or any document that names it.
- Damaged data counts as data, because an operator may repair it.
- An instance in a warm pool cannot report. It blocks only if the pool reuses instances on scale-in, because then it may
  have been a member.

Limits:

- A terminated instance is assumed to have lost its data, unless its volume is kept. If another volume survives and is
  attached to an instance after the proof, the next generation's record fences it and its data is not used.
- The proof misses data on an instance that no listing (by tag or by group) has shown and that no member list names.
  Such a member can vote and lead. That needs outdated or lost member lists: EC2 is asked for all that they name.
- The proof errs on the side of waiting: a long outdated list can block it needlessly. The blockers then name the
  instance, and the operator can run `recover --exclude`.

`tests/properties/test_proof_of_loss.py` tests this argument on random histories in a model of raft.

    proof          `judge_loss`, and the evidence that the next record keeps
    verdict        its result: `Lost`, or `NotProven` with the blockers
    facts          its inputs
    terminations   whether an instance can come back
    conditions     conditions (1), (2), (4), (5) and (6)
    members        condition (3)
"""

from agent.decide.recovery.loss.proof import judge_loss
from agent.decide.recovery.loss.verdict import Lost, NotProven

__all__ = ["Lost", "NotProven", "judge_loss"]
