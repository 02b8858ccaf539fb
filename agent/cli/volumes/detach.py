"""The steps of `volumes detach`: releases the unmounted volume of a terminating instance, and completes its hook.

The group's terminating hook keeps the instance alive while its member moves. The agent requests the detachment, and a
systemd unit stops etcd, unmounts the volume and runs this command as root. The next instance can then attach the
volume. The request comes from an unprivileged user, so the command first asks AWS whether the instance is terminating.

The hook is completed even if the detachment fails, because the termination releases the volume too, only later.
"""

from collections.abc import Callable, Iterator
from datetime import timedelta

from agent.cli.volumes.attach import HEARTBEAT_INTERVAL
from agent.cli.volumes.clients import VolumeClients
from agent.cli.volumes.plan.attachment import is_terminating
from agent.model.aws.ebs import VolumeBusy
from agent.model.aws.fleet import Transition
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import Unknown, UnknownReason, known_or

PAUSE = timedelta(seconds=0.5)

GROUP_LAGS_FOR = timedelta(seconds=10)
"""How long to keep asking whether the instance is terminating, because AWS may show that late."""


def hand_over(
    instance: InstanceId, clients: VolumeClients, release: Callable[[], VolumeId | None], wait: timedelta
) -> None:
    """Detach the volume and complete the hook, waiting up to `wait` for each. Raise Refused if either fails.

    Nothing is done unless AWS confirms the termination. `release` is called after that. It returns the volume to
    detach, or None to leave the volume attached. It may raise Refused, which counts as a failure to detach.
    """
    confirm_termination(instance, clients, wait)

    try:
        if (volume := release()) is not None:
            _detach(instance, volume, clients, wait)
            clients.say(f"{volume} is detached")
    except Refused as refusal:
        _complete_hook(clients, wait)
        meaning = "The terminating hook is completed, and the termination releases the volume"
        raise Refused(f"the volume was not detached: {refusal}. {meaning}", UnknownReason.OURS) from refusal

    _complete_hook(clients, wait)
    clients.say("the terminating hook is completed")


def confirm_termination(instance: InstanceId, clients: VolumeClients, wait: timedelta) -> None:
    """Raise Refused unless AWS says that this instance is terminating."""
    if not any(_is_terminating(instance, clients) for _ in _attempts(clients, min(wait, GROUP_LAGS_FOR))):
        message = "nothing was detached: neither IMDS nor Auto Scaling says that this instance is terminating"
        raise Refused(f"{message}. To move the volume, terminate the instance", UnknownReason.OURS)


def _is_terminating(instance: InstanceId, clients: VolumeClients) -> bool:
    """Return whether a spot notice, the group or IMDS says that the instance is being terminated.

    A failed read confirms nothing. IMDS's target state counts only without the group's answer, because IMDS also says
    "Terminated" when just the root volume is replaced.
    """
    notice = known_or(try_read(clients.metadata.spot_notice), None)
    if notice is not None and notice.is_termination:
        return True
    return is_terminating(instance, try_read(clients.metadata.target_lifecycle_state), clients.fleet())


def _detach(instance: InstanceId, volume: VolumeId, clients: VolumeClients, wait: timedelta) -> None:
    """Request the detachment and wait for it, with heartbeats for the hook. Raise Refused if `wait` runs out."""
    is_requested = False
    last_problem = ""
    heartbeat_at = clients.clock.now()
    for _ in _attempts(clients, wait):
        # Repeat the request until EC2 accepts it. The volume is detached only once the listing lacks the attachment.
        try:
            if not is_requested:
                is_requested = _request(instance, volume, clients)
            volumes = clients.ebs.attached_to(instance)
            attachment = next((listed.attachment_to(instance) for listed in volumes if listed.id == volume), None)
        except Unavailable as trouble:
            last_problem = str(trouble)
        else:
            if attachment is None:
                return
            last_problem = f"{volume} is still {attachment.state}"

        # Keep the hook from timing out. `try_read` ignores a failed heartbeat, which must not end the wait.
        if clients.clock.now() - heartbeat_at >= HEARTBEAT_INTERVAL:
            heartbeat_at = clients.clock.now()
            try_read(lambda: clients.cloud.heartbeat_hook(Transition.TERMINATING))

    raise Refused(f"after {wait.total_seconds():g} s, {last_problem}", UnknownReason.OURS)


def _request(instance: InstanceId, volume: VolumeId, clients: VolumeClients) -> bool:
    """Request the detachment, and return whether EC2 has accepted the request.

    EC2 answers VolumeBusy if an earlier request, whose reply was lost, has taken effect. That is no failure: the
    caller's listing shows the outcome.
    """
    try:
        clients.ebs.detach(volume, instance)
    except VolumeBusy:
        return False
    return True


def _complete_hook(clients: VolumeClients, wait: timedelta) -> None:
    """Complete the terminating hook, with retries for up to `wait`. Raise Refused if none succeeds."""
    detail = ""
    for _ in _attempts(clients, wait):
        result = try_read(lambda: clients.cloud.complete_hook(Transition.TERMINATING))
        if not isinstance(result, Unknown):
            return
        detail = result.detail
    message = f"the terminating hook was not completed, so the instance stays until the hook times out: {detail}"
    raise Refused(message, UnknownReason.OURS)


def _attempts(clients: VolumeClients, wait: timedelta) -> Iterator[None]:
    """Yield at once, and then after each pause until the time is over."""
    deadline = clients.clock.now() + wait
    yield
    while clients.clock.now() < deadline:
        clients.clock.sleep(PAUSE)
        yield
