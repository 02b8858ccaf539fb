"""Finds and runs the programs that do the work."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

ROOT = Path(__file__).resolve().parent.parent

OLDEST = {"packer": (1, 9), "terraform": (1, 7), "tofu": (1, 7)}
OLDEST_AWS = {1: (1, 44, 23), 2: (2, 33, 5)}
"""By major version. An older CLI lacks `--deletion-protection`, the newest option on the manual's pages."""
SOURCES = {
    "aws": "https://aws.amazon.com/cli/",
    "packer": "https://developer.hashicorp.com/packer/install",
    "terraform": "https://developer.hashicorp.com/terraform/install",
    "tofu": "https://opentofu.org/docs/intro/install/",
}

URL_WITH_A_SECRET = re.compile(r"(?<=://)\S*[@?]\S*")
"""What follows the scheme of a URL with a login, or with the query of a signed URL."""


class Failed(Exception):
    """The command cannot go on. The message says why, and what to do."""


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def without_secrets(text: str) -> str:
    return URL_WITH_A_SECRET.sub("…", text)


def confirm(plan: str, *, yes: bool) -> None:
    say(plan)
    if not yes:
        say("Go on? [y/N]")
        if sys.stdin.readline().strip().lower() not in ("y", "yes"):
            raise Failed("Nothing was changed. Answer y, or pass --yes.")


def exit_code(main: Callable[[], None]) -> int:
    """Run a command, and print its failure without a traceback."""
    try:
        main()
    except (Failed, OSError) as error:
        say(str(error))
        return 1
    except KeyboardInterrupt:
        say("\nInterrupted. What was created until now still exists.")
        return 130
    return 0


def output(*command: str | Path, environment: Mapping[str, str] | None = None) -> str:
    """Return what a program prints. Raise Failed with its own message."""
    done = subprocess.run(
        command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        raise Failed(done.stderr.strip() or f"{command[0]} ended with exit code {done.returncode}")
    return done.stdout.strip()


def run(*command: str | Path, environment: Mapping[str, str] | None = None) -> None:
    """Run a program on this terminal. After Ctrl-C wait for it, because Packer and Terraform then clean up."""
    say(f"+ {shlex.join(map(str, command))}")
    interrupts = []
    before = signal.signal(signal.SIGINT, lambda number, _frame: interrupts.append(number))
    try:
        code = subprocess.call(command, cwd=ROOT, env=environment)
    finally:
        signal.signal(signal.SIGINT, before)
    if interrupts:
        raise KeyboardInterrupt
    if code != 0:
        raise Failed(f"{command[0]} failed. Fix the cause that it names above, and repeat your command.")


def missing(*names: str) -> Iterator[str]:
    """Yield a line for each program that is not installed or too old."""
    for name in names:
        source = SOURCES.get(name, "your distribution")
        if (path := shutil.which(name)) is None:
            yield f"{name} is not on PATH: install it from {source}"
        elif name in OLDEST and _version(path) < OLDEST[name]:
            yield f"{path} is not {name} {'.'.join(map(str, OLDEST[name]))} or later: install that from {source}"


def _version(path: str) -> tuple[int, ...]:
    if Path(path).resolve().name == "cracklib-packer":  # Amazon Linux and Red Hat have it as /usr/sbin/packer
        return ()
    with suppress(Failed):
        if found := re.search(r"(\d+)\.(\d+)\.\d+", output(path, "version")):
            return int(found[1]), int(found[2])
    return ()


def doubts_about_aws(region: str) -> Iterator[str]:
    """Yield what may make the AWS CLI fail later, although it works now."""
    with suppress(Failed, OSError):
        found = re.match(r"aws-cli/(\d+)\.(\d+)\.(\d+)", output("aws", "--version"))
        if found and tuple(map(int, found.groups())) < OLDEST_AWS.get(int(found[1]), ()):
            yield (
                f"{found[0]} is older than 2.33.5. It lacks options that the manual uses, and perhaps `aws login`: "
                f"install a newer one from {SOURCES['aws']}"
            )
    with suppress(Failed, OSError):  # `get` fails for a setting that the profile lacks
        output("aws", "configure", "get", "login_session")
        if (own := output("aws", "configure", "get", "region")) != region:
            yield (
                f"Your profile's region is {own}. Unless both the AWS CLI and the login are recent, a login there "
                f"ends after 10 minutes of use in {region}. To be safe, run: aws login --region {region}"
            )


@dataclass(frozen=True)
class Aws:
    """The AWS CLI in one region. It understands every kind of login, and follows the pages of a listing."""

    region: str

    def __call__(self, service: str, operation: str, *arguments: str, query: str = "@") -> Any:
        options = ("--region", self.region, "--output", "json", "--query", query)
        return json.loads(output("aws", service, operation, *arguments, *options) or "null")


@contextmanager
def with_credentials() -> Iterator[dict[str, str]]:
    """Yield an environment in which Packer and Terraform get temporary credentials from the AWS CLI.

    Their SDKs may not know `aws login`, and cannot ask for an MFA code. Exported keys would expire during a build.
    """
    environment, export = dict(os.environ), ("aws", "configure", "export-credentials")
    expire = False
    with suppress(Failed):  # version 1 of the CLI lacks the command
        expire = "AWS_ACCESS_KEY_ID" not in environment and "Expiration" in json.loads(output(*export))
    if not expire:
        yield environment
        return
    with TemporaryDirectory() as folder:
        config, script, profile = Path(folder, "config"), Path(folder, "credentials"), "from-the-aws-cli"
        ours = {"AWS_CONFIG_FILE": str(config), "AWS_PROFILE": profile, "AWS_DEFAULT_PROFILE": profile}
        theirs = [f"{name}={environment[name]}" for name in ours if name in environment]
        script.write_text(f"unset {' '.join(ours)}\nexec {shlex.join(['env', *theirs, *export])}\n")
        config.write_text(f"[profile {profile}]\ncredential_process = sh {shlex.quote(str(script))}\n")
        yield environment | ours
