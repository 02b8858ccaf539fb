"""Facts that exclude each other: somebody goes on regardless, or nobody is called."""

from __future__ import annotations

from tests.mutants.mutant import Change, Mutant, story

BY_VALUES = ("tests/decide/test_contradicting.py",)

CONTRADICTIONS = (
    Mutant(
        "a-claim-that-makes-no-sense-is-waited-for",
        "a founder never starts, because its claim cannot be read, and nobody is told",
        "a_garbled_record",
        BY_VALUES,
        (Change("decide/alerts/contradictions.py", "s.o.head, s.o.formed, s.o.claim", "s.o.head"),),
    ),
    Mutant(
        "nobody-is-told-of-a-lost-identity",
        "a member stays down for ever, because nobody says that its data waits for somebody to sign it",
        "somebody_elses",
        story("seldom_met", "data_that_may_be_somebody_elses_is_neither_started_nor_moved"),
        (
            Change(
                "decide/alerts/contradictions.py",
                "if s.holds_data and s.identity is None:",
                "if s.running and s.identity is None:",
            ),
        ),
    ),
    Mutant(
        "a-disk-of-another-cluster-is-ours",
        "a volume of the staging cluster is attached by mistake, and its etcd started in production",
        "somebody_elses",
        story("seldom_met", "data_that_may_be_somebody_elses_is_neither_started_nor_moved"),
        (
            Change(
                "decide/alerts/contradictions.py",
                "if s.identity is not None and s.identity.cluster != s.policy.cluster:",
                "if s.running and s.identity is not None and s.identity.cluster != s.policy.cluster:",
            ),
        ),
    ),
    Mutant(
        "an-empty-bucket-is-behind-nobody",
        "the records were deleted, or the settings name the wrong bucket, and nobody is told",
        "a_deleted_marker",
        story("neighbours_fail", "a_deleted_marker_stops_nobody"),
        (
            Change(
                "decide/alerts/contradictions.py",
                "    if s.identity is None or isinstance(s.o.head, Unknown):\n",
                "    if s.identity is None or not isinstance(s.o.head, GenerationRecord):\n",
            ),
        ),
    ),
    Mutant(
        "our-own-word-for-our-cluster",
        "an etcd of another lineage serves clients: its ID is compared with that on its own disk, which is the same",
        "another_lineage",
        BY_VALUES,
        (
            Change(
                "decide/alerts/contradictions.py",
                "    if local.cluster_id == formed.cluster_id:\n",
                "    if local.cluster_id == identity.cluster_id:\n",
            ),
        ),
    ),
    Mutant(
        "corruption-is-passed-over",
        "members' data differ, and whoever may have the good copy is removed, and replaced by a copy of the bad one",
        "data_differ",
        story("seldom_met", "while_the_members_data_differ_nobody_is_removed"),
        (
            Change(
                "decide/alerts/contradictions.py",
                'if "CORRUPT" in error]',
                'if error == "etcdserver: corrupt cluster"]',
            ),
        ),
    ),
    Mutant(
        "an-etcd-that-loses-writes-is-started",
        "a human is called once it runs, when it may have lost some already",
        "loses_writes_is_refused",
        BY_VALUES,
        (
            Change(
                "decide/alerts/contradictions.py",
                "if isinstance(s.o.etcd_version, str) and s.o.etcd_version in",
                "if s.running and s.o.etcd_version in",
            ),
        ),
    ),
)
