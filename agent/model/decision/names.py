"""The names of actions and tasks in `/status`, the log and metric labels. Scripts and alerts rely on them."""

from agent.model.decision.actions import Action, AlertOperator, Wait

_RELEASED_AS = {
    "AlertOperator": "CallHuman",
    "NoAction": "Rest",
    "FetchSource": "FetchSeed",
    "RestoreSource": "RestoreSeed",
    "RestoreTest": "Drill",
}
"""The released name of each class that was renamed. `tests/telemetry/external_names.json` pins the result."""


def external_name(of: object) -> str:
    """Return the external name of an action or a task, or of its class."""
    name = (of if isinstance(of, type) else type(of)).__name__
    return _RELEASED_AS.get(name, name)


def runbook_entry(action: Action) -> str | None:
    """Return the name of a wait's or an alert's entry in the runbook, or None for other actions."""
    match action:
        case AlertOperator(reason=reason):
            return reason.value
        case Wait(blocker=blocker):
            return f"waiting-{blocker}"
        case _:
            return None
