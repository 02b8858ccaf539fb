"""The flags whose effect differs between the lines of etcd."""

FLAG_CASES = [
    ({"snapshot-count": "5000"}, "takes takes takes"),
    ({"v2-deprecation": "not-yet"}, "takes refuses refuses"),
    ({"v2-deprecation": "write-only"}, "takes takes takes"),
    ({"enable-v2": "true"}, "takes ignores ignores"),
    ({"experimental-initial-corrupt-check": "true"}, "takes takes ignores"),
    ({"experimental-corrupt-check-time": "1h"}, "takes takes ignores"),
    ({"corrupt-check-time": "1h"}, "ignores takes takes"),
    ({"corrupt-check-time": "1h", "experimental-corrupt-check-time": "1h"}, "takes refuses takes"),
    ({"feature-gates": "LeaseCheckpoint=true"}, "ignores takes takes"),
    ({"feature-gates": "PriorityRequest=true"}, "ignores refuses takes"),
    (
        {"feature-gates": "LeaseCheckpoint=true", "experimental-enable-lease-checkpoint": "true"},
        "ignores refuses takes",
    ),
]
"""Flags, and what 3.5, 3.6 and 3.7 do with them. tests/etcd/test_flags.py starts real etcds with them."""
