"""Settings that do not fit, and etcd's own message as evidence."""

from __future__ import annotations

from tests.mutants.mutant import Change, Mutant

BY_VALUES = ("tests/decide/test_checking_settings.py",)

SETTINGS = (
    Mutant(
        "settings-are-not-compared",
        "a new instance with another TLS mode only says that no quorum answers",
        "names_both_values",
        BY_VALUES,
        (Change("decide/alerts/settings.py", "s.o.head is None or s.without_a_cluster", "s.o.head is None"),),
    ),
    Mutant(
        "an-initial-member-cannot-start",
        "the next generation never has a quorum",
        "only_instances_that_can_start",
        BY_VALUES,
        (Change("decide/recovery/recovering.py", "able_to_start(present, record)", "present"),),
    ),
    Mutant(
        "any-fatal-message-condemns-the-data",
        "a member with sound data is removed after two failed starts",
        "put_back",
        ("tests/decide/test_healing.py",),
        (Change("decide/membership/healing.py", "and s.process.lost_entries", "and s.process.message"),),
    ),
)
