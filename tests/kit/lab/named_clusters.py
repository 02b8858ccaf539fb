"""A cluster of a lab as its users meet it: by its name, from their own machines, under the printed policies."""

import os
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from lab.client import Instance
from tests.kit.lab import recovery
from tests.kit.lab.harness import summary_of, wait_until
from tests.kit.lab.own_machine import Done, OwnMachine
from tests.kit.lab.several_clusters import OneCluster

WITHIN_S = 180


@dataclass(frozen=True)
class Cluster:
    """The users' machines have etcd's programs, and the cluster's name in their environment."""

    lab: OneCluster
    viewers_policy: str
    viewer: OwnMachine
    operator: OwnMachine

    @classmethod
    def of(cls, lab: OneCluster, machine: OwnMachine) -> Cluster:
        """Wait for the published settings, and create the two users. `machine` may do everything."""
        wait_until(lambda: recovery.keys(lab, "generations/settings/"), WITHIN_S, "published settings", 0.5)
        path = os.pathsep.join([str(Path(lab.status()["etcd"]).parent), machine.environment["PATH"]])
        machine = machine.having(PATH=path, ETCD_ASG_AGENT_CLUSTER=lab.name)
        policies = {each: succeeded(machine.run("iam-policy", "--for", each)) for each in ("viewer", "operator")}
        users = (machine.under(f"{each}-of-{lab.name}", policy) for each, policy in policies.items())
        return cls(lab, policies["viewer"], *users)

    def type(
        self, command: str, examples: Mapping[str, object] = {}, *, route: bool = True, answers: Sequence[str] = ()
    ) -> Done:
        """Run a page's command as the operator, with real values for its examples."""
        words = (examples.get(word, word) for word in shlex.split(command))
        return (self.operator if route else self.operator.without_route()).run(*words, answers=answers, timeout=300)

    def on_an_instance(self, command: str) -> Done:
        return recovery.on_machine(self.lab, self.lab.instance("any"), *shlex.split(command))

    def summary(self, instance: Instance | None = None) -> dict:
        return summary_of(instance or self.lab.instance("any"))

    def leader(self) -> str:
        def named() -> list[str]:
            return [each["instance"] for each in self.summary().get("members", ()) if each["role"] == "leader"]

        return wait_until(named, WITHIN_S, "a leader", 0.5)[0]

    def wait_healthy(self) -> None:
        """Wait until every wanted agent says that the newest generation is healthy, has a snapshot, and is idle."""
        generation = max(wait_until(lambda: recovery.generations(self.lab), WITHIN_S, "the first record", 0.5))
        size = self.lab.status()["groups"][self.lab.name]

        def is_well(instance: Instance) -> bool:
            said = self.summary(instance)
            doing = {(each["activity"] or {}).get("action") for each in said.get("members", ())}
            return (said.get("health"), said.get("generation"), doing) == ("healthy", generation, {"Rest"})

        wait_until(lambda: recovery.manifests(self.lab, generation), WITHIN_S, "a snapshot", 0.5)
        wait_until(lambda: [*map(is_well, self.lab.instances())] == [True] * size, WITHIN_S, "a healthy cluster", 0.5)


def succeeded(done: Done) -> str:
    """Return the standard output of a command, which must have succeeded."""
    assert done.returncode == 0, f"exit code {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout
