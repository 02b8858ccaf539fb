"""Why an agent waits (`Blocker`), and why it alerts the operator (`Reason`).

A rule puts one of these into its `Wait` or `AlertOperator` action. Each value has an entry in docs/operate.md. Some
values use older words than their names, such as "veto" for `SAFETY_CHECK`, because a released value cannot change.
"""

from enum import StrEnum


class Blocker(StrEnum):
    """What a waiting agent is waiting for. Each note completes "The agent waits for …".

    The values are a metric label, so they are fixed.
    """

    UNKNOWN_FACT = "ignorance"  # a fact that the decision needs, which is unknown now
    REPORTS = "assembly"  # the reports of other instances
    FORMATION = "formation"  # the initial members to form the newest generation
    QUORUM = "quorum"  # a quorum to answer
    LEARNER_SLOT = "learner-slot"  # another instance to join first: etcd allows one learner at a time
    SYNC = "sync"  # the local learner to catch up with the leader
    DIFFERENCE = "member-differs"  # a member with other data than the majority to stop leading, or to be removed
    STARTUP = "startup"  # the first answer of the local etcd
    BACKOFF = "backoff"  # the next start of an etcd that keeps exiting
    ADDRESS = "address"  # a conflict to end: two members or instances have the same peer URL
    SAFETY_CHECK = "veto"  # a decision that passes the safety checks
    EXCEPTION = "exception"  # a round in which no rule raises an unexpected exception
    RESCUE = "rescue"  # a surviving member's raft log, or the newest snapshot, to become the source snapshot
    RESTORE = "restore"  # the source snapshot to be restored, or `recover` to write the record after its import
    TERMINATING = "leaving"  # the next step out of the cluster: the instance is terminating
    HOLD = "hold"  # the operator to release the hold
    MAINTENANCE = "maintenance"  # every member to be healthy, before maintenance blocks one of them
    UPGRADE = "upgrade"  # every member to be healthy and a fresh snapshot, before a newer etcd starts or joins
    CERTIFICATES = "certificates"  # this instance's certificates: it has none, or etcd does not accept them
    VOLUME = "volume"  # a kept volume to be attached to another instance
    HANDOVER = "handover"  # `adopt` or `release` to let this instance join
    HUNG_INSTANCES = "hung-instances"  # `autoscaling.hung_grace` to pass: the group then terminates hung instances


class Reason(StrEnum):
    """Why the operator is alerted. The values are a metric label, so they are fixed."""

    UNSOUND_BUCKET = "unsound-bucket"  # the bucket ignores conditional writes, or its rules may expire the records
    MALFORMED_RECORD = "garbled-record"  # a document in the bucket is invalid
    DATA_WITHOUT_IDENTITY = "unsigned-data"  # etcd's data has no valid identity file
    FOREIGN_CLUSTER = "foreign-cluster"  # the data belongs to a cluster with another name
    FOREIGN_BUCKET = "foreign-bucket"  # the cluster in this bucket belongs to another account or region
    SHARED_BUCKET = "shared-bucket"  # agents in another account or region use the same bucket, prefix and name
    COPIED_DISK = "copied-disk"  # the data comes from an instance that may still run the same member
    VOLUME_MISSING = "volume-missing"  # the quorum is lost, and a kept volume has found no instance
    HUNG_INSTANCES = "hung-instances"  # hung instances block a recovery or a join, and the agents may not give them up
    BUCKET_BEHIND_DISK = "bucket-behind-disk"  # the identity file names a generation that the bucket lacks
    RECORDS_MISSING = "records-missing"  # snapshots or data exist, but no generation record
    CLUSTER_ELSEWHERE = "cluster-elsewhere"  # the bucket has no generation, but an etcd runs in the fleet
    UNCOUNTED_CAPACITY = "uncounted-capacity"  # a group's desired capacity is not a number of instances
    NO_TLS_MODE = "no-tls-mode"  # the first cluster would have no TLS, and tls.mode is not set to "off"
    WRONG_CLUSTER_ID = "strange-cluster-id"  # the local etcd has another cluster ID than its generation
    OTHER_CLUSTER_ANSWERS = "strangers-answer"  # another cluster answers at the members' addresses
    WRONG_MEMBER_ID = "strange-member-id"  # another member's etcd answers at this instance's address
    CORRUPTION = "corruption"  # etcd raised its CORRUPT alarm
    CORRUPTING_VERSION = "corrupting-version"  # this etcd version loses writes in a crash
    NOTHING_TO_RESTORE = "nothing-to-restore"  # a lost generation left no surviving member and no snapshot
    NEWER_SNAPSHOT = "newer-snapshot"  # a newer etcd wrote the snapshot to restore
    ARCHIVED_SNAPSHOT = "archived-snapshot"  # S3 has archived the snapshot to restore; no S3 restore is requested
    BAD_SOURCE_SNAPSHOT = "bad-seed"  # the source snapshot cannot be restored
    RESTORE_TOOL = "restore-tool"  # the restore tool is missing, or cannot restore as the other members do
    RECOVERY_STUCK = "recovery-stuck"  # a rescue or a restore lacks disk space or a permission
    DATABASE_FULL = "database-full"  # etcd raised its NOSPACE alarm
    DISK_FULL = "disk-full"
    DISK_FAILS = "disk-fails"  # writes to the disk fail, or it is read-only
    PORT_TAKEN = "port-taken"  # another process listens on one of etcd's ports
    WRONG_ETCD = "wrong-etcd"  # etcd is not installed, or is too old for the data
    NO_AUTHORITY = "no-authority"  # tls.mode = "ca" and the cluster exists, but Parameter Store has no CA
    SETTINGS_DIFFER = "settings-differ"  # the cluster has another name, TLS mode or client port than this instance
    LOCKED_OUT = "locked-out"  # etcd's authentication accepts no login of this agent
    UNNAMED_DATA = "unnamed-data"  # the data was damaged before etcd reported its member ID
    UNFIT_INSTANCE = "unfit-instance"  # every member on this instance soon fails
    ETCD_CRASHES = "etcd-crashes"  # etcd keeps exiting, and nothing shows that its data or its host is at fault
    JOIN_FAILS = "join-fails"  # this instance's learner kept crashing, and was removed
    DOWNGRADE = "downgrade"  # the installed etcd is older than the cluster's version
    UPGRADE_PATH = "upgrade-path"  # the installed etcd is newer, and another upgrade step must come first
    UNSAFE_VERSION = "unsafe-version"  # this etcd version must not be used
    UNFIT_FLAG = "unfit-flag"  # the installed etcd refuses a flag of `[etcd] extra`, or an upgrade would lose one
