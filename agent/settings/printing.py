"""Prints the declared settings as an example config file."""

from agent.settings.loading import DEFAULT_PATH
from agent.settings.schema import DECLARED, SECTIONS


def example() -> str:
    """Return an example config file. Optional settings are commented out and show their defaults."""
    lines = [
        "# etcd-asg-agent: every setting, with its default and meaning.",
        f"# Put this at {DEFAULT_PATH} and check it with: etcd-asg-agent config check",
        f"# Environment variables override this file, for example {DECLARED['log.level'].variable}=debug",
    ]
    section = ""
    for declaration in DECLARED.values():
        if declaration.section != section:
            section = declaration.section
            lines += ["", f"[{section}] # {SECTIONS[section].__doc__}"]
        lines += [
            f"# {declaration.doc}",
            f"{'' if declaration.required else '#'}{declaration.name} = {declaration.kind.toml(declaration.default)}",
        ]
    return "\n".join(lines) + "\n"
