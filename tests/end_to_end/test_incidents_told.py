"""Through three incidents, `status` is right at each step, and `history` tells all of it afterwards.

Only an operator's rights are used, except to change the bucket's policy. `pytest -s` prints each screen.
"""

import json
import re
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta

import pytest

from agent.summary.problem_kinds import LONGEST_VERDICT
from tests.kit.lab import recovery
from tests.kit.lab.harness import a_follower, wait_until
from tests.kit.lab.production import CLUSTER, WITHIN_S, MakeProduction, Production
from tests.kit.lab.stored_chunks import wait_in_archive

pytestmark = [pytest.mark.lab, pytest.mark.timeout(1200)]

BOOT_S = 20
"""Long enough for `status` to be asked several times while an instance boots."""
AT_ONCE_S = 30
DENIAL_ENDED = "problem ended: S3 denies the backups"
CLOCK_TIME = r"\d\d:\d\d:\d\d"


@dataclass
class Operator:
    """Types commands on the operator's machine, and checks every screen of `status` that it sees."""

    production: Production
    seen: set[str] = field(default_factory=set)  # the first two lines of each screen, without numbers

    def types(self, command: str) -> str:
        recovery.report(f"$ {command}")
        return self.production.type(command)

    def writes(self, value: str) -> int:
        answer = self.production.type(f"etcdctl put /app/tenant-7 {value} -w json 2>/dev/null")
        return json.loads(answer)["header"]["revision"]

    def status(self) -> str:
        output = self.production.type("etcd-asg-agent status --check 2>/dev/null && echo 0 || echo $?")
        screen, _, code = output.rstrip().rpartition("\n")
        beginning = re.sub(r"\d+", "", "".join(screen.splitlines()[:2]))
        if beginning not in self.seen:
            self.seen.add(beginning)
            recovery.report(f"$ etcd-asg-agent status\n{screen}")

        assert len(screen.splitlines()[0]) <= LONGEST_VERDICT, screen
        assert (code == "0") == screen.startswith("Healthy"), screen
        if "Nothing to do" in screen.splitlines()[1]:
            assert "not protected" not in screen, screen
        return screen

    def sees(self, pattern: str, within_s: float = WITHIN_S, *, never: str = r"\A\Z") -> str:
        """Return the first screen that begins with this pattern. No screen until then may have `never`."""

        def matching() -> str | None:
            screen = self.status()
            assert not re.search(never, screen), screen
            return screen if re.match(pattern, screen) else None

        return wait_until(matching, within_s, f"status to say {pattern!r}", 1)


def deny_s3_and_allow_it(operator: Operator) -> list[str]:
    """Return each second, as a time of day, from the denial to the one since which `status` said that it lasted.

    `status` has the time at which one agent noticed the denial. Another agent may have noticed it sooner.
    """
    lab = operator.production.lab
    refused_at = datetime.now(UTC)
    with lab.refusing("s3-denied"):
        recovery.report("(S3 denies the instances' role)")
        revision = operator.writes("while-denied")
        screen = operator.sees("Degraded: S3 denies the backups since", AT_ONCE_S)
        assert "terminate no member" in screen

    recovery.report("(S3 allows it again)")
    operator.sees("Healthy: .*\nNothing to do")
    wait_in_archive(lab, 1, revision)

    # The agents record the end once they have compared their views, which takes seconds. If an instance stopped before
    # that, they would wait 90 s for its view, and the last incident terminates them sooner.
    wait_until(lambda: DENIAL_ENDED in operator.production.type("etcd-asg-agent history"), AT_ONCE_S, "its end", 1)
    seconds = [f"{refused_at + timedelta(seconds=n):%H:%M:%S}" for n in range(int(WITHIN_S))]
    return seconds[: seconds.index(re.findall(CLOCK_TIME, screen)[0]) + 1]


def stop_an_instance_and_start_it(operator: Operator) -> str:
    """Return its ID. The group is kept from replacing it meanwhile."""
    name = a_follower(operator.production.lab).id
    processes = f"--auto-scaling-group-name {CLUSTER} --scaling-processes HealthCheck"
    operator.types(f"aws autoscaling suspend-processes {processes}")
    operator.types(f"aws ec2 stop-instances --instance-ids {name}")
    screen = operator.sees(f"Degraded: {name} is stopped")

    operator.types(re.findall(r"aws ec2 start-instances[^`\n]*", screen)[0])
    starts_the_agent = "systemctl (re)?start"
    operator.sees(f"Degraded: {name} is booting", never=starts_the_agent)
    operator.sees("Healthy", never=starts_the_agent)

    operator.types(f"aws autoscaling resume-processes {processes}")
    operator.sees("Healthy: .*\nNothing to do")
    return name


def terminate_all(operator: Operator) -> list[str]:
    """Return their IDs."""
    lab = operator.production.lab
    names = sorted(instance.id for instance in lab.instances())
    wait_in_archive(lab, 1, operator.writes("last"))
    operator.types(f"aws ec2 terminate-instances --instance-ids {' '.join(names)}")
    operator.sees("Unknown: no agent answers|No quorum")  # the first lasts while the new instances boot

    screen = operator.sees(r"Healthy, but running on restored data \(generation 2\)")
    assert re.search(f"writes were lost between {CLOCK_TIME} UTC and {CLOCK_TIME} UTC", screen.splitlines()[1]), screen
    operator.production.wait_healthy()
    assert operator.production.type("etcdctl get /app/tenant-7 --print-value-only 2>/dev/null") == "last\n"
    return names


def test_status_is_right_at_each_step_and_history_tells_all_of_it(make_production: MakeProduction) -> None:
    operator = Operator(make_production(pace=replace(recovery.PACE, boot_s=BOOT_S)))
    operator.sees("Healthy: .*\nNothing to do")

    first_seconds_of_denial = deny_s3_and_allow_it(operator)
    stopped = stop_an_instance_and_start_it(operator)
    terminated = terminate_all(operator)

    recovery.report(operator.types("etcd-asg-agent history --since 1h"))
    history = json.loads(operator.production.type("etcd-asg-agent history --since 1h --json 2>/dev/null"))
    assert history["unread"] == []

    story = [
        "problem began: S3 denies the backups",
        DENIAL_ENDED,
        f"{stopped} fell silent",
        f"{stopped} answers again",
        f"the agents proved that generation 1 had lost its quorum; {', '.join(terminated)} were terminated",
    ]
    told = [change for change in history["changes"] if change["text"] in story]
    assert [change["text"] for change in told] == story
    assert datetime.fromisoformat(told[0]["at"]).strftime("%H:%M:%S") in first_seconds_of_denial

    texts = [change["text"] for change in history["changes"]]
    assert f"EC2 reports {stopped} as stopped" in texts
    assert any(text.startswith("generation 2 was created after the quorum was lost") for text in texts)
    assert not re.search("tenant-7|AccessDenied|s3:", "".join(texts))
