"""Mistakes in the reading and the ranking of etcd's files, which the raft judge must find."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns

JUDGE = "test_the_first_seeds_meet_every_event_and_find_nothing"

MUTANTS = (
    Mutant(
        "survivors-rank-by-length",
        "A deposed leader's long uncommitted tail wins over the writes of a later term.",
        JUDGE,
        replaces("_completeness", "end", "LogEnd(0, report.position.last_index)"),
    ),
    Mutant(
        "an-uncommitted-branch-ranks-first",
        "A log with a later term wins, although it lacks entries that another survivor knows to be committed.",
        "test_the_rare_seeds_find_nothing",
        always("best_survivors", "covers"),
    ),
    Mutant(
        "a-later-term-beats-any-backup",
        "An uncommitted branch wins over a snapshot or log archive that has more acknowledged writes.",
        JUDGE,
        returns("LogPosition.is_behind", "self.end < committed"),
    ),
    Mutant(
        "a-rejected-change-counts",
        "A member that etcd refused for its peer URL counts as a voter, so a cluster that can return is proven lost.",
        JUDGE,
        never("wal._is_valid", "not urls_in_use.isdisjoint(...)"),
    ),
    Mutant(
        "the-voters-after-a-restart-are-not-read",
        "A cluster is proven lost, although a member can be elected under the list that it starts with.",
        JUDGE,
        returns("_alternative_membership", "None"),
    ),
)
