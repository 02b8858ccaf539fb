"""Commands that meet a replaced generation which still serves."""

from tools.mutants.mutant import Mutant, replaces, returns

EACH_COMMAND = "test_each_command_that_changes_etcd_refuses_a_replaced_generation"

MUTANTS = (
    Mutant(
        "commands-change-a-replaced-generation",
        "`auth disable` reports success, and has changed a cluster that is about to end.",
        EACH_COMMAND,
        returns("require_newest", "membership"),
    ),
    Mutant(
        "any-cluster-passes-for-an-unformed-generation",
        "Until the new generation has formed, commands change the one that it replaces.",
        "tests/model/bucket/test_newest_generation.py",
        replaces("NewestGeneration.why_not", "self.record.initial_cluster_id", "cluster_id"),
    ),
    Mutant(
        "etcdctl-writes-to-a-replaced-generation",
        "An operator's write is acknowledged, and the newest generation lacks it.",
        "test_a_replaced_generation_is_refused_only_while_it_has_a_leader",
        replaces("plan.endpoints", "newest.why_not(...)", "None"),
    ),
)
