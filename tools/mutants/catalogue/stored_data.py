"""Mistakes in the readers of what earlier releases have stored. Most would leave today's own documents readable."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns

OPENS = "test_each_object_and_file_of_a_release_opens"
RESTARTS = "test_the_member_of_a_release_restarts_and_its_bucket_recovers_it"

MUTANTS = (
    Mutant(
        "a-stored-marker-is-an-exclusion",
        "A release's marker makes the exclusions unreadable, so its generation is never recovered.",
        OPENS,
        never("S3Bucket.exclusions", "MARKER"),
    ),
    Mutant(
        "a-report-must-have-a-roll-call",
        "An old report in the bucket blocks the proof of loss.",
        OPENS,
        always("Report.from_json", "doc.has('roll_call')"),
    ),
    Mutant(
        "a-restore-test-must-say-what-it-compared",
        "The results of a release's restore tests are invalid.",
        OPENS,
        never("RestoreTestRecord.from_json", "doc.lacks('compared_keys')"),
    ),
    Mutant(
        "a-client-record-must-name-its-authority",
        "A certificate that was recorded without its CA expires without a warning.",
        OPENS,
        replaces("ClientRecord.from_json", "doc.lacks('authority')", "doc.is_null('authority')"),
    ),
    Mutant(
        "a-record-must-name-its-location",
        "The first release's records are invalid, so its clusters neither restart nor recover.",
        OPENS,
        always("Location.within", "has"),
    ),
    Mutant(
        "a-claim-keeps-its-suffix",
        "An initial member takes its own stored claim for that of another disk.",
        OPENS,
        replaces("Claim.from_json", "nonce.removesuffix(RAISED)", "nonce"),
    ),
    Mutant(
        "the-identity-file-must-name-a-volume",
        "No member restarts on an ordinary disk that a release has written.",
        OPENS,
        replaces("identity_file.from_json", "doc.lacks('volume')", "doc.is_null('volume')"),
    ),
    Mutant(
        "the-expiry-note-has-another-digest",
        "The copies that a release has quarantined never expire, and fill the kept volume.",
        OPENS,
        replaces("expiring_copies._digest", "status.st_mtime_ns", "status.st_mtime"),
    ),
    Mutant(
        "the-log-archive-has-another-format",
        "A recovery skips a release's chunks as damaged, and loses all writes since the last snapshot.",
        RESTARTS,
        returns("chunk_format.MAGIC", "0x184D2A5F"),
    ),
)
