"""What keeps `history` from showing an outage that never was."""

from tools.mutants.mutant import Mutant, replaces

ABSENCES = "tests/cli/history/test_absences.py"
OWN = "tests/summary/test_own_absence.py"

MUTANTS = (
    Mutant(
        "absences-overlap-by-time-alone",
        "A quick rolling reboot shows as an outage.",
        ABSENCES,
        replaces("_Return.spans_the_end_of", "... < ... <= ...", "True"),
    ),
    Mutant(
        "a-stale-sign-of-life-proves-an-outage",
        "A voter whose etcd ran on without its agent counts as certainly down.",
        ABSENCES,
        replaces("absences._overlap", "one.absence.down_at <= first_back.at", "True"),
    ),
    Mutant(
        "a-learners-absence-counts",
        "The reboot of the leader and a standby shows as an outage.",
        OWN,
        replaces("own_absence._return", "last.is_voter", "True"),
    ),
    Mutant(
        "a-restart-of-the-agent-is-an-absence",
        "Agents that were all stopped beside their running members show as an outage.",
        OWN,
        replaces("OwnAbsence.after", "isinstance(..., EtcdStopped)", "True"),
    ),
)
