"""A small etcd cluster in its own network on AWS, to try out and remove: docs/get-started/aws-quickstart.md."""

import argparse
import json
import os
import secrets
import shlex
import subprocess
import sys
import time
from dataclasses import replace
from ipaddress import IPv4Network
from typing import Any, NoReturn

from deploy import image, image_debian, image_etcd, package, trial_search
from deploy.account import Room, read_room
from deploy.programs import Aws, Failed, confirm, output, say
from deploy.trial_down import down, region_name
from deploy.trial_state import KEYS, STATE, TERRAFORM, VARIABLES, Trial, provider_space, terraform
from deploy.user_files import text_of

MEMBERS_TLS = "/var/lib/etcd/tls/current"
CERTIFICATES = {"cacert": "clients-ca.crt", "cert": "agent.crt", "key": "agent.key"}
WAIT_MINUTES = 20

# US dollars an hour, at list prices of us-east-1, December 2026.
MEMBER_PRICE = 0.0208 + 0.005 + (30 * 0.08 + 7 * 0.30 + 0.44) / 730  # t3.small, public address, volumes, monitoring
FIXED_PRICE = (1 + 5 * 0.10 + 5 * 0.30 + 3 + 8 * 0.05) / 730  # KMS key, alarms, metrics, dashboard, the AMI's snapshot


def described(size: int, instance_type: str) -> str:
    price = f"about ${size * MEMBER_PRICE + FIXED_PRICE:.2f} an hour"
    if instance_type != image.INSTANCE_TYPE:
        price += f" plus what that type costs more than {image.INSTANCE_TYPE}"
    return f"{size} member{'s' * (size > 1)} of type {instance_type}, for {price}"


def size_for(room: Room, wanted: int | None) -> int:
    """Return the number of members. The group launches a replacement first, so it should have room for one more."""
    size = wanted or (3 if room.fits(4) else 1)
    if not room.fits(size):
        raise Failed(f"The quota has no room for {size} × {room.instance_type}. {room.shortage()}")
    if not room.fits(size + 1):
        say(f"The quota has room for {size} × {room.instance_type}, but not for a replacement. {room.shortage()}")
    elif not wanted and size == 1:
        say(f"Three members and a replacement exceed the quota, so the trial offers one member. {room.shortage()}")
    return size


def build_image(given: argparse.Namespace) -> None:
    old = Trial.load() if VARIABLES.exists() else None
    if not old and STATE.exists() and '"aws_vpc"' in text_of(STATE):  # a new name would overwrite its marker
        raise Failed(f"{VARIABLES} is missing. Remove that trial with `deploy/trial down`, and then delete {STATE}.")
    instance_type = given.instance_type or (old.instance_type if old else image.INSTANCE_TYPE)
    if old and (old.region, old.instance_type) != (given.region, instance_type):
        raise Failed(f"This checkout has a trial on {old.instance_type} in {old.region}. First run: deploy/trial down")
    ssh_from = given.ssh_from or (old.given_ssh_from if old else None)
    name = old.name if old else f"trial-{secrets.token_hex(4)}"
    etcd_line = old.etcd_line if old else image_etcd.default_line()
    checked = image.check(
        Aws(given.region),
        instance_type,
        ssh_from,
        image_debian.chosen({}, has_earlier_image=False),  # a trial has nothing to keep
        etcd_line,
        tools=(TERRAFORM, "ssh", "ssh-keygen"),
        also=Room.require_fit_for_members,
        ready_package=given.package,
        space=provider_space(name),
    )
    if not old:
        for line in trial_search.search([given.region]):
            say(f"Not of this checkout: {line}")
        say(f"After this build, `deploy/trial up` offers {described(size_for(checked.room, None), instance_type)}.")
    packages = package.get(given.package, checked.room.architecture, etcd_line)
    KEYS.mkdir(mode=0o700, exist_ok=True)
    if not (KEYS / "ssh").exists():
        output("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "trial", "-f", KEYS / "ssh")
    zones = list(checked.room.zones[:3])
    (address,) = checked.ssh_from
    trial = old or Trial(name, checked.account, given.region, zones, instance_type, address, etcd_line=etcd_line)
    trial = trial.saved(ssh_from=address, keep_ssh_from=bool(ssh_from))
    say(f"Creating {trial.name} in account {trial.account}. Also after a failure, `deploy/trial down` removes it.")
    subnet = terraform(trial, "apply", "-target=aws_route_table_association.public")["build_subnet"]["value"]
    tags = f"tags={json.dumps({trial_search.TAG: trial.name})}"
    trial = trial.saved(image_id=image.build(checked, packages, subnet, [tags, f"etcd=--etcd {etcd_line}"]))
    say(f"Built {trial.image_id}. Next: deploy/trial up")


def replacement_notice(instances: Any, image_id: str) -> str:
    """Return a further line for the plan if a new image will make Auto Scaling replace these instances, or ""."""
    if all(instance["ImageId"] == image_id for instance in instances):
        return ""
    return f"\nThe running instances are replaced, one at a time, in the background: they get the new image {image_id}."


def up(given: argparse.Namespace) -> None:
    trial = Trial.load()
    if not trial.image_id:
        raise Failed(f"The trial has no image yet. Build it with: deploy/trial image {trial.region}")
    instances, room = trial.instances(), read_room(trial.aws, trial.instance_type)
    without_ours = replace(room, vcpus_in_use=room.vcpus_in_use - len(instances) * room.vcpus_each)
    size = size_for(without_ours, given.size or (trial.size if instances else None))
    given_from = given.ssh_from or trial.given_ssh_from
    ssh_from = str(given_from or image.own_address())
    plan = f"{trial.name} in {trial.region} gets {described(size, trial.instance_type)}. SSH is open to {ssh_from}."
    plan += replacement_notice(instances, trial.image_id)
    confirm(plan, yes=given.yes)
    trial = trial.saved(size=size, ssh_from=ssh_from, keep_ssh_from=bool(given_from))
    terraform(trial, "apply")
    await_members(trial)
    say("The cluster is up, and costs money until `deploy/trial down`. Next: deploy/trial etcdctl put hello world")


def await_members(trial: Trial) -> None:
    """Wait until all members are in service. Terraform would hide failed launches, and taint the group on a timeout."""
    deadline, said = time.monotonic() + WAIT_MINUTES * 60, set()
    while (count := len(trial.in_service())) < trial.size:
        failures = trial.aws(
            *("autoscaling", "describe-scaling-activities", "--auto-scaling-group-name", trial.name),
            query="Activities[?StatusCode=='Failed' || StatusCode=='Cancelled'].StatusMessage",
        )
        lines = [f"A launch failed, and Auto Scaling tries again: {each}" for each in failures]
        for line in (*lines, f"Waiting for the members: {count} of {trial.size} are in service."):
            if line not in said:
                say(line)
                said.add(line)
        if time.monotonic() > deadline:
            raise Failed(
                f"The cluster is not complete after {WAIT_MINUTES} minutes, and its instances cost money. "
                "`deploy/trial up` waits again, and `deploy/trial down` removes it. To see an instance's log:\n"
                "deploy/trial ssh sudo journalctl -u cloud-final -u etcd-data-volume -u etcd-asg-agent"
            )
        time.sleep(5)


def login() -> tuple[list[str], str]:
    """Return the SSH command for an instance, one in service if possible, and the instance's private address."""
    trial = Trial.load()
    instances, in_service = [each for each in trial.instances() if each.get("PublicIpAddress")], trial.in_service()
    if not instances:
        raise Failed("The trial has no running instance. Create it, or wait for it, with: deploy/trial up")
    chosen = min(instances, key=lambda each: (each["InstanceId"] not in in_service, each["LaunchTime"]))
    options = {
        "IdentityFile": f'"{KEYS}/ssh"',
        "IdentitiesOnly": "yes",
        "UserKnownHostsFile": f'"{KEYS}/known_hosts"',
        "StrictHostKeyChecking": "accept-new",
        "HostKeyAlias": chosen["InstanceId"],  # AWS reuses addresses
        "ConnectTimeout": "15",
        "ServerAliveInterval": "15",
        "ExitOnForwardFailure": "yes",
        "LogLevel": "ERROR",
    }
    flags = [f"-o{name}={value}" for name, value in options.items()]
    return ["ssh", "-F", os.devnull, *flags, f"admin@{chosen['PublicIpAddress']}"], chosen["PrivateIpAddress"]


def connect(*command: str) -> NoReturn:
    """Run SSH, and exit with the remote command's code."""
    code = subprocess.call(command)
    if code == 255:
        say("SSH failed. If this machine's address has changed, `deploy/trial up` admits the new one (see --ssh-from).")
    sys.exit(code)


def ssh(words: list[str]) -> None:
    connect(*login()[0], *words)


def etcdctl(words: list[str]) -> None:
    command, address = login()
    tls = [f"--{flag}={MEMBERS_TLS}/{file}" for flag, file in CERTIFICATES.items()]
    connect(*command, shlex.join(["sudo", "etcdctl", f"--endpoints=https://{address}:2379", *tls, *words]))


def tunnel(given: argparse.Namespace) -> None:
    command, address = login()
    for file in CERTIFICATES.values():
        (KEYS / file).write_text(output(*command, f"sudo cat {MEMBERS_TLS}/{file}") + "\n")
    tls = [f"--{flag}={KEYS / file}" for flag, file in CERTIFICATES.items()]
    say("Until Ctrl-C, a client on this machine connects like this:")
    say(shlex.join(["etcdctl", f"--endpoints=https://localhost:{given.port}", *tls, "get", "hello"]))
    connect(*command, "-N", "-L", f"localhost:{given.port}:{address}:2379")


def main() -> None:
    remote = {"etcdctl": etcdctl, "ssh": ssh}
    if len(sys.argv) > 1 and sys.argv[1] in remote:  # argparse would read their options
        remote[sys.argv[1]](sys.argv[2:])
    parser = argparse.ArgumentParser(prog="deploy/trial", description=__doc__)
    verbs = parser.add_subparsers(dest="verb", required=True, metavar="COMMAND")
    image.add_options(verbs.add_parser("image", help="check what is needed, create the network, and build the image"))
    creates = verbs.add_parser("up", help="create the cluster, or apply a new image, size or address")
    creates.add_argument("--size", type=int, choices=(1, 3), help="members (default: 3, or 1 under a low quota)")
    creates.add_argument("--ssh-from", type=IPv4Network, metavar="ADDRESS", help=image.SSH_FROM)
    verbs.add_parser("etcdctl", help="run etcdctl on a member, with the arguments that follow")
    verbs.add_parser("ssh", help="log in to a member, or run the command that follows there")
    forwards = verbs.add_parser("tunnel", help="forward a local port to etcd, for a client on this machine")
    forwards.add_argument("--port", type=int, default=2379, help="the local port (default: 2379)")
    removes = verbs.add_parser("down", help="remove this checkout's trial with its data, or find and remove a lost one")
    removes.add_argument("region", nargs="?", type=region_name, help="without a name: only list this region's trials")
    removes.add_argument("name", nargs="?", help="remove what this trial costs, without Terraform and its state")
    for each in (creates, removes):
        each.add_argument("--yes", action="store_true", help="do not ask")
    given = parser.parse_args()
    {"image": build_image, "up": up, "tunnel": tunnel, "down": down}[given.verb](given)
