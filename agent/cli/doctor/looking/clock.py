"""Reads the time from S3 with an unsigned request, and the state of the local time service."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import Any

import boto3
import botocore.session
from botocore import UNSIGNED
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from agent.aws.errors import ApiCall, translate_error
from agent.cli.doctor.judging.clock import ClockComparison, TimeService
from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason

TIMEOUT_SECONDS = 5
SYNCHRONISED_STATES = {"Normal", "Insert second", "Delete second"}
"""The leap statuses that chronyc prints for a synchronised clock."""


def compare_with_s3(bucket: str, region: str, now: Callable[[], datetime]) -> ClockComparison:
    """Compare the local clock with the Date header of an unsigned HeadBucket. Even a denial has that header.

    A signed request would need credentials and a clock that is already nearly right.
    """
    session = boto3.Session(botocore_session=botocore.session.Session(), region_name=region)
    config = Config(
        signature_version=UNSIGNED,
        connect_timeout=TIMEOUT_SECONDS,
        read_timeout=TIMEOUT_SECONDS,
        retries={"total_max_attempts": 1},
    )
    client: Any = session.client("s3", config=config)
    asked = ApiCall("s3", "HeadBucket", f"bucket {bucket}")
    asked_at = now()
    try:
        answer = client.head_bucket(Bucket=bucket)
    except ClientError as error:
        answer = error.response
    except BotoCoreError as error:
        raise translate_error(error, asked) from error
    return ClockComparison("S3's Date header", asked_at, now(), _date(answer, asked))


def _date(answer: Mapping[str, Any], asked: ApiCall) -> datetime:
    try:
        return parsedate_to_datetime(answer["ResponseMetadata"]["HTTPHeaders"]["date"])
    except (KeyError, TypeError, ValueError) as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{asked} was answered without a Date: is this S3?") from error


def time_service() -> TimeService:
    """Read the state of the time service from chronyd, or else from systemd."""
    if shutil.which("chronyc"):
        return parse_chrony(_output_of(["chronyc", "-n", "-c", "tracking"]))
    if shutil.which("timedatectl"):
        output = _output_of(["timedatectl", "show", "--property=NTPSynchronized", "--value"]).strip()
        if output not in ("yes", "no"):
            raise Refused(f"timedatectl printed {output!r}", UnknownReason.MALFORMED)
        return TimeService("systemd (timedatectl)", output == "yes")
    raise Refused("neither chronyc nor timedatectl is installed", UnknownReason.OURS)


def parse_chrony(output: str) -> TimeService:
    """Parse `chronyc -c tracking`. By chronyc(1), the error is at most offset + root dispersion + root delay / 2."""
    fields = output.strip().split(",")
    try:
        offset, delay, dispersion, leap = float(fields[4]), float(fields[10]), float(fields[11]), fields[13]
    except (IndexError, ValueError) as error:
        raise Refused(f"chronyc printed {output.strip()[:80]!r}", UnknownReason.MALFORMED) from error
    return TimeService("chronyd", leap in SYNCHRONISED_STATES, timedelta(seconds=abs(offset) + dispersion + delay / 2))


def _output_of(command: list[str]) -> str:
    try:
        done = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Refused(f"{command[0]} did not answer: {error}", UnknownReason.TIMEOUT) from error
    if done.returncode != 0:
        output = (done.stderr or done.stdout).strip().splitlines() or ["no output"]
        raise Refused(f"{command[0]}: {output[0]}", UnknownReason.FAILED)
    return done.stdout
