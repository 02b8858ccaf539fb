"""The procedure of every command that asks before it changes something.

The command shows its plan, and a dry run ends there. Otherwise it applies the plan that `confirmed` returns, and never
the one that it showed: a prompt or an upload may take hours. It writes nothing irreversible before that.
"""

from collections.abc import Callable, Hashable, Iterable, Sequence
from dataclasses import dataclass

from agent.cli.shared import console, recording
from agent.model.faults import Refused, try_read
from agent.model.known import known_or
from agent.settings.schema import Settings
lazy from agent.wiring.clients import Wiring

NO_TERMINAL = "cannot ask for confirmation, because standard input is not a terminal: pass --yes"
NOT_DELETED = "nothing was deleted: type `delete` on a terminal, or pass --yes"  # a `refusal` for `require_word`


@dataclass(frozen=True, slots=True)
class Concern:
    """A loss or a risk that the operator accepts with a plan.

    Two plans have the same concern if its `key` is equal. So leave out of the key any figure that changes by itself,
    such as an age or a revision. Otherwise the command would refuse although nothing new has happened.
    """

    key: Hashable
    text: str  # for the refusal, if the concern is new


def confirmed[Plan](
    shown: Plan,
    *,
    ask: Callable[[], None],
    prepare: Callable[[Plan], Plan] = lambda plan: plan,
    plan_again: Callable[[Plan], Plan],
    concerns: Callable[[Plan], Iterable[Concern]] = lambda _: (),
) -> Plan:
    """Ask, prepare, plan again, and return the fresh plan. Raise Refused if it has a concern that was not shown.

    - `shown` is the plan that the command has printed.
    - `ask` raises unless the operator agrees.
    - `prepare` does what is slow and harmless, such as an upload, and returns the plan with the result of that work.
    - `plan_again` gets that plan, reads the facts again, and raises Refused for an obstacle.
    - `concerns` lists a plan's losses and risks. Without it, any fresh plan is accepted.

    With `--yes`, `ask` asks nothing, but all other steps run as well.
    """
    accepted = {concern.key for concern in concerns(shown)}
    ask()
    fresh = plan_again(prepare(shown))

    # The operator has agreed only to the losses and risks of the plan that was shown.
    if new_concerns := [concern.text for concern in concerns(fresh) if concern.key not in accepted]:
        raise Refused(
            f"things changed meanwhile ({'; '.join(new_concerns)}): run this command again and review the plan"
        )
    return fresh


def require_word(word: str, *, yes: bool, warning: Sequence[str] = (), refusal: str = "") -> None:
    """Show the warning, and raise Refused unless the operator then types the word. With `--yes`, do neither.

    `refusal` replaces the default message of that exception.
    """
    if yes:
        return
    if not console.can_ask():
        raise Refused(refusal or f"nothing was changed: {NO_TERMINAL}")

    console.note(*warning)
    if console.ask(f"Type `{word}` to go on: ") != word:
        raise Refused(refusal or "nothing was changed")


def subject(settings: Settings) -> str:
    """Return the cluster's name, account and region, which a destructive command shows before it asks.

    This may call AWS. An account or region that cannot be read is shown as "unknown".
    """
    wiring = Wiring(settings)
    account, region = (known_or(try_read(read), "unknown") for read in (wiring.account, lambda: wiring.aws.region))
    recording.may_use(wiring)  # so that the upload for `history` need not build its own clients
    return f"cluster {settings.cluster.name} in account {account}, region {region}"


def name_subject(settings: Settings) -> None:
    """Say on standard error which cluster is about to change. A command calls this before it asks, also with --yes."""
    console.note(f"This changes {subject(settings)}.")
