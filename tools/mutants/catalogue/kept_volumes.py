"""Kept volumes: the ledger, moves, copies, retirement, and their part in the proof of loss."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets

TAKEOVER = "tests/decide/volumes/test_takeover.py"
SIMULATED = "tests/simulation/test_kept_volumes.py"

MUTANTS = (
    Mutant(
        "a-recovery-does-not-wait-for-volumes",
        "The first volume to be attached begins the next generation, without the writes that only the others have.",
        SIMULATED,
        returns("volume_blockers", "iter(())"),
        sets("check_loss", "every_kept_volume_is_reported", "True"),
    ),
    Mutant(
        "parked-members-count-as-votes",
        "All volumes are back at new addresses, and the agents wait for an election that cannot happen.",
        SIMULATED,
        never("quorum_blockers", "parked"),
    ),
    Mutant(
        "a-parked-member-starts-without-a-quorum",
        "A member that the proof of loss counted out helps to elect a leader of the replaced generation.",
        TAKEOVER,
        replaces(
            "take_over_member", "_stay_parked(...)", "do(StampIdentity(replace(identity, instance=s.me.instance)), '')"
        ),
        sets("check_volume_in_identity", "no_proof_of_loss_relies_on_its_parking", "True"),
    ),
    Mutant(
        "a-handover-starts-every-moved-member",
        "Moved members that are a majority start, cannot find each other, and block the recovery as possible votes.",
        "tests/decide/volumes/test_takeover_in_handover.py",
        never("why_it_needs_no_quorum", "quorum_of"),
        sets("check_volume_in_identity", "no_proof_of_loss_relies_on_its_parking", "True"),
    ),
    Mutant(
        "a-hold-starts-a-parked-member",
        "The update of the peer URL is held back, and the next rule starts the member anyway.",
        TAKEOVER,
        replaces(
            "restart_in_place", "is_from_elsewhere(s)", "is_from_elsewhere(s) and identity.volume != s.disk.volume"
        ),
        sets("check_volume_before_start", "the_data_is_not_parked", "True"),
    ),
    Mutant(
        "an-undescribed-volume-counts-as-deleted",
        "After a failed read of EC2, status advises to give up a volume that has acknowledged writes.",
        "tests/decide/recovery/test_volume_whereabouts.py",
        replaces("_Search.place_of", "self.described[entry.volume]", "self.described.get(entry.volume)"),
        never("_Search.place_of", "entry.volume not in self.described"),
    ),
    Mutant(
        "an-instance-with-data-is-in-a-volumes-way",
        "Status advises to terminate an instance that has a member's data, and says that it has none.",
        "tests/decide/recovery/test_volume_whereabouts.py",
        replaces("_Search._is_empty", "report.data is ReportedData.NONE", "True"),
    ),
    Mutant(
        "a-copy-passes-for-the-original",
        "A volume from an older EBS snapshot votes as a member that has forgotten its log.",
        TAKEOVER,
        returns("data_origin.is_copy", "False"),
    ),
    Mutant(
        "a-retired-volume-returns",
        "A member starts while its removal is under way, on a volume that no recovery waits for.",
        TAKEOVER,
        never("fence_copied_or_retired", "retired"),
        sets("check_record_volume", "no_retired_data_returns", "True"),
    ),
    Mutant(
        "data-is-created-before-the-entry",
        "A recovery does not know of a volume that has acknowledged writes.",
        TAKEOVER,
        always("record_volume", "s.running"),
    ),
    Mutant(
        "a-moving-member-is-removed",
        "Every replacement copies the whole database, and the cluster has one disk fewer meanwhile.",
        SIMULATED,
        never("Situation.proof_of_termination", "volume_of"),
        returns("is_on_kept_volume", "False"),
    ),
    Mutant(
        "a-volume-that-the-quorum-needs-is-retired",
        "The data of a majority survives, and one of its disks is fenced.",
        "tests/decide/volumes/test_retirement.py",
        always("_why_to_retire", "_others_have_its_writes"),
        sets("check_retire", "a_quorum_of_the_remaining_voters_is_in_sync", "True"),
    ),
    Mutant(
        "a-moved-member-is-removed-at-once",
        "One refused update of the peer URL costs the member, and the whole database is copied.",
        TAKEOVER,
        never("remove_stuck_moved_member", "volume_wait"),
    ),
    Mutant(
        "a-failed-rescue-falls-back-to-the-snapshot",
        "All volumes are intact, and the next generation lacks their last writes.",
        "tests/decide/recovery/test_volume_rescue.py",
        returns("alert_on_unrescued_volume", "None"),
    ),
    Mutant(
        "another-cluster-retires-volumes",
        "An etcd of another generation answers, and the volumes of the newest one look unused.",
        "tests/decide/volumes/test_retirement.py",
        never("retire_volume", "cluster_id"),
    ),
    Mutant(
        "two-voters-move-at-once",
        "An instance refresh costs the quorum, and the cluster needs a recovery.",
        SIMULATED,
        never("stop_for_move", "reason"),
        sets("check_stop_for_move", "no_quorum_depends_on_this_member", "True"),
    ),
    Mutant(
        "a-volume-is-handed-over-under-a-running-etcd",
        "The handover does not wait for the leadership transfer or the other voters.",
        "tests/decide/volumes/test_departure.py",
        never("hand_over_volume", "s.running"),
        sets("check_handover", "etcd_has_stopped", "True"),
    ),
    Mutant(
        "instances-make-way-for-ever",
        "A deleted volume has one instance after another replaced.",
        "tests/decide/lifecycle/test_empty_volume.py",
        always("make_way_for_volume", "_came_too_early"),
    ),
    Mutant(
        "instances-make-way-for-a-zone-that-is-down",
        "One instance after another is replaced in the other zones.",
        "tests/decide/lifecycle/test_empty_volume.py",
        replaces("_came_too_early", "instance.id in seen_live", "True"),
    ),
)
