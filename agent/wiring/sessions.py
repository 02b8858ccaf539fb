"""Finds the region, and opens the session with AWS."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from botocore.exceptions import BotoCoreError

from agent.aws.proxies import imds_without_proxy
from agent.aws.retries import CommandRetries, Retries
from agent.aws.session import Aws, OnCall, region_of_profile
from agent.model.addresses import Family
from agent.model.faults import CallError, Refused
from agent.model.known import UnknownReason
from agent.settings.schema import AwsOptions, Storage, Timing
from agent.system.clock import SystemClock
from agent.system.routes import botocore_environment, routes


def find_region(options: AwsOptions, of_this_machine: Callable[[], str] | None, *, machine_first: bool = False) -> str:
    """Return the region as the AWS CLI finds it: by the options, the environment, the profile, and last IMDS.

    `of_this_machine` asks IMDS, and is None off EC2. With `machine_first`, an instance's own region wins over the
    profile's, unless the options name that profile. Raise Refused if nothing gives a region.
    """
    named = options.region or os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION")
    if named:
        return named

    with _explaining_configuration():
        configured = region_of_profile(options.profile)

    # If IMDS fails, the profile's region still serves. Without one, the refusal says why IMDS gave none.
    why = ""
    if of_this_machine and (not configured or (machine_first and not options.profile)):
        try:
            return of_this_machine()
        except CallError as trouble:
            why = f" ({trouble})"
    if not configured:
        raise Refused(f"pass --region, or set AWS_REGION: the region is unknown{why}", UnknownReason.OURS)

    return configured


def open_session(
    options: AwsOptions,
    region: str,
    timing: Timing,
    on_call: OnCall = lambda *_: None,
    family: Family = Family.IPV6,
    storage: Storage | None = None,
    *,
    by_a_person: bool,
    retries: type[Retries] = CommandRetries,
) -> Aws:
    """Return a session. It also sets botocore's variables in this process's environment, for IPv6 and for proxies.

    `family` is that of the instance's own address. With IPV4 the session never uses IPv6. IPV6, the default, only
    permits it: the session then uses IPv6 if the routing table has only such routes.

    `on_call` is told of each call, for the metrics. `storage` gives the encryption of uploads.
    `by_a_person` says that the credentials are an operator's, and not the instance role's.
    `retries` is a command's kind by default, which also repeats a read that timed out.
    """
    os.environ.update(botocore_environment(os.environ, routes(), family) | imds_without_proxy(os.environ))
    with _explaining_configuration():
        return Aws(
            region,
            timing.aws_connect_timeout,
            timing.aws_read_timeout,
            on_call,
            s3_retries=new_retries(retries),
            s3_encryption="" if storage is None or storage.encryption == "auto" else storage.encryption,
            profile=options.profile,
            by_a_person=by_a_person,
        )


def new_retries(kind: type[Retries] = Retries) -> Retries:
    """Return a budget of retries for S3 that no other session uses up."""
    clock = SystemClock()
    return kind(clock.sleep, clock.elapsed, clock.jitter)


@contextmanager
def _explaining_configuration() -> Iterator[None]:
    """Raise Refused for a missing profile or an invalid config file."""
    try:
        yield
    except BotoCoreError as error:
        message = f"invalid AWS configuration (--profile, AWS_PROFILE, AWS_CONFIG_FILE): {error}"
        raise Refused(message, UnknownReason.OURS) from error
