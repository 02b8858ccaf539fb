"""What the clients write to the disk, the bucket and etcd."""

from tools.mutants.mutant import Mutant, replaces, returns, sets, skips

MUTANTS = (
    Mutant(
        "a-manifest-without-its-data",
        "A snapshot counts although its data is not in the bucket.",
        "test_a_manifest_without_its_data_is_refused",
        replaces("SnapshotStore.commit", "stored, _ = ...", "stored = manifest.stored_bytes"),
    ),
    Mutant(
        "quarantine-deletes",
        "Fenced data is deleted, although it may be the only copy.",
        "test_data_and_identity_move_together",
        replaces("_move", "rename(...)", "shutil.rmtree(source) if source.is_dir() else source.unlink()"),
    ),
    Mutant(
        "identity-before-its-directory",
        "A crash between the identity file and the data directory makes a new disk look like a lost one.",
        "test_a_killed_stamp_never_leaves_an_identity_without_its_directory",
        skips("DataRoot.stamp", "_prepare"),
        replaces("DataRoot.stamp", "write(...)", "durable_files.write(...)\nif prepare: self._prepare()"),
    ),
    Mutant(
        "412-is-ours",
        "The client does not compare the claim that it reads back, and takes another agent's claim for its own.",
        "test_the_words_of_the_winner_stay",
        replaces("S3Bucket.write_claim", "... is None or ...", "True"),
    ),
    Mutant(
        "write-once-overwrites",
        "A record is written without its precondition, so each of several racing agents begins the same generation.",
        "test_a_record_that_lands_late_overwrites_nothing",
        sets("Objects.put_once", "once", "False"),
    ),
    Mutant(
        "no-reply-is-a-win",
        "A write that failed and cannot be read back counts as done, although the record never arrived.",
        "test_a_record_that_lands_late_overwrites_nothing",
        replaces("Objects.put_once", "raise", "return None"),
    ),
    Mutant(
        "any-record-is-ours",
        "The client does not compare the record that it reads back, so the loser of a race reports that it has won.",
        "test_an_agent_that_stalls_before_its_write_learns_that_it_has_lost",
        replaces("S3Bucket.create_generation", "... is None or ...", "True"),
    ),
    Mutant(
        "voters-are-added-directly",
        "A new member with an empty raft log counts for the quorum. Only a real etcd shows this.",
        "tests/etcd/test_client.py::test_the_life_of_a_learner",
        sets("EtcdClient.add_learner", "isLearner", "False"),
    ),
    Mutant(
        "no-safety-checks",
        "The safety checks are off, so a mistake in a rule is carried out.",
        "tests/safety/test_checks.py",
        returns("_check_action", "()"),
    ),
)
