"""What `tls issue` and `tls forget` do with the records of clients' certificates.

Nothing renews a client's certificate, so the bucket has a record of each, from which `status` warns before it expires.
A record belongs to a "place": a client's name together with a machine. `console.record` is unrelated: it adds fields to
the output of `--json`.
"""

from __future__ import annotations

import socket
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING

from agent.cli.shared import console
from agent.cli.shared.recording import changed
from agent.model.bucket.client_record import SHORT_LIFE, ClientPlace, ClientRecord, machine_named
from agent.model.faults import Refused, try_read
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.units import counted, timestamp

if TYPE_CHECKING:
    from agent.bucket.client_store import ClientStore

MOST_NAMED = 10
"""How many records an error message lists."""

RENEW = "Nothing renews this certificate. Schedule its renewal: docs/tasks/tls.md#renew-a-clients-certificate"
TOO_SHORT = "It lasts no more than a day, so it is not recorded: nothing renews it or warns of its expiry."
NOT_RECORDED = (
    "warning: the certificate works, but its record could not be written, so nothing warns of its expiry, and a "
    "warning about an earlier one stays. Recording needs S3, and the policy of `etcd-asg-agent iam-policy --for "
    "issuer` or an operator's"
)


def this_machine() -> str:
    return machine_named(socket.gethostname())


def record_issue(store: ClientStore, place: ClientPlace, record: ClientRecord, life: timedelta) -> None:
    """Record a certificate that is already written, and say what warns of its expiry. A failure is only a warning."""
    console.record(machine=place.machine, recorded=False)

    # A short-lived certificate is for one task. It gets no record, so only `history` shows that it was issued.
    if life <= SHORT_LIFE:
        _record_in_history(place, record)
        console.say(TOO_SHORT)
        return

    # Only a place's first certificate enters `history`, because daily renewals would fill that.
    before = try_read(partial(store.record, place))
    if not isinstance(before, ClientRecord):
        _record_in_history(place, record)

    failure = try_read(partial(store.write, place, record))
    if isinstance(failure, Unknown):
        console.note(f"{NOT_RECORDED}: {failure.detail}")
    else:
        console.record(recorded=True)
        console.say(f"Recorded as {place} (client/machine): `status` warns before it expires.")
        if isinstance(before, ClientRecord) and before.expires_at > record.issued_at:
            console.say(
                f"Nothing warns any more of the earlier certificate of {place}, valid until "
                f"{timestamp(before.expires_at)}. If both stay in use, give each its own --machine."
            )
        if before is None and place.machine == this_machine():
            _warn_of_other_hostnames(store, place)

    console.say(RENEW)


def _record_in_history(place: ClientPlace, record: ClientRecord) -> None:
    changed("tls", f"`tls issue` issued a certificate for {place}, valid until {timestamp(record.expires_at)}")


def _warn_of_other_hostnames(store: ClientStore, new: ClientPlace) -> None:
    """Warn if this hostname has added a record beside others of the same client.

    A job in a container may have another hostname in each run. It would leave a record each time, and each would page.
    """
    places = known_or(try_read(store.places), [])
    others = [place.machine for place in places if place.client == new.client and place != new]
    if others:
        console.note(
            f"warning: this hostname adds a record, and {new.client} has {counted(len(others), 'other')}, such as that "
            f"of {others[0]}. Each pages before it expires, unless it is renewed under the same name. If this job's "
            "hostname changes, give it a fixed --machine, and delete each unused record with "
            f"`etcd-asg-agent tls forget --client {new.client} --machine NAME`"
        )


def forget(store: ClientStore, client: str, machine: str | None) -> None:
    """Delete the client's record of this machine, or of all. Raise Refused if there is none."""
    places = store.places()
    chosen = [place for place in places if place.client == client and machine in (None, place.machine)]
    if not chosen:
        wanted = client if machine is None else ClientPlace(client, machine)
        raise Refused(f"{wanted} has no record, so nothing was changed. {_recorded(places)}", UnknownReason.OURS)

    # The JSON result keeps this list itself, so it shows each deletion even if a later one fails.
    forgotten: list[dict[str, str]] = []
    console.record(forgotten=forgotten)
    for place in chosen:
        store.delete(place)
        changed("tls", f"`tls forget` deleted the record of {place}")
        forgotten.append({"client": place.client, "machine": place.machine})
        console.say(f"Forgot {place}.")

    console.say(
        "This revokes no certificate. A warning clears at once in `status`, and in the alerts within 5 minutes."
    )


def _recorded(places: list[ClientPlace]) -> str:
    more = "; `etcd-asg-agent tls status` lists all" if len(places) > MOST_NAMED else ""
    return f"Recorded (client/machine): {', '.join(map(str, places[:MOST_NAMED])) or 'none'}{more}"
