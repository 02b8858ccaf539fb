"""Prints the declared settings as an example config file and as a Markdown table."""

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
    for each in DECLARED.values():
        if each.section != section:
            section = each.section
            lines += ["", f"[{section}] # {SECTIONS[section].__doc__}"]
        lines += [f"# {each.doc}", f"{'' if each.required else '#'}{each.name} = {each.kind.toml(each.default)}"]
    return "\n".join(lines) + "\n"


def markdown_table() -> str:
    """Return the table of settings for the documentation."""
    rows = ["| setting | default | meaning | allowed |", "| --- | --- | --- | --- |"]
    for each in DECLARED.values():
        default = "*required*" if each.required else f"`{each.kind.toml(each.default)}`"
        rows.append(f"| `{each.key}` | {default} | {each.doc} | {each.kind.expected} |")
    return "\n".join(rows) + "\n"
