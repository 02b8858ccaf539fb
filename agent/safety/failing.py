"""Turns the conditions of a safety check into messages."""


def failing(**conditions: bool) -> tuple[str, ...]:
    """Return a message for each condition that is not met. The keyword's name is the text that the operator reads."""
    return tuple("cannot confirm that " + name.replace("_", " ") for name, met in conditions.items() if not met)
