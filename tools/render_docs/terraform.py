"""The page of Terraform's variables and outputs. It reads the files as `terraform fmt` lays them out."""

import json
import re
import textwrap
from collections.abc import Iterator
from pathlib import Path

from tests.kit.checkout import ROOT
from tools.render_docs.markup import bullets, codes, inline, table, verbatim

EXAMPLE = ROOT / "terraform-example"

INTRODUCTION = """\
The folder `terraform-example` holds [an example](#the-example) and its modules.
[etcd-cluster](#module-etcd-cluster) creates [a cluster](../tasks/terraform.md), and [etcd-copy](#module-etcd-copy)
the copy of its bucket for [a second site](../tasks/second-site.md)."""


def page() -> Iterator[str]:
    yield from ("# Terraform variables and outputs", INTRODUCTION)
    for module in sorted({each.parent for each in EXAMPLE.glob("modules/*/*.tf")}):
        yield f"## Module {module.name}"
        for name, body in _blocks(module, "variable").items():
            yield from _variable(name if module.name == "etcd-cluster" else f"{name} of {module.name}", body)
        yield from (f"### Outputs of {module.name}", _outputs(_blocks(module, "output")))
    yield from _example()


def _example() -> Iterator[str]:
    module, own = _blocks(EXAMPLE / "modules/etcd-cluster", "variable"), _blocks(EXAMPLE, "variable")
    same = [
        name
        for name, body in own.items()
        if all(_argument(body, key) == _argument(module.get(name, ""), key) for key in ("type", "default"))
    ]
    yield "## The example"
    yield f"It passes these variables to [etcd-cluster](#module-etcd-cluster), with the same defaults: {codes(same)}."
    for name, body in own.items():
        if name not in same:
            yield from _variable(f"{name} of the example", body)
    outputs, of_module = _blocks(EXAMPLE, "output"), _blocks(EXAMPLE / "modules/etcd-cluster", "output")
    yield "### Outputs of the example"
    passed_on = [name for name in outputs if name in of_module]
    yield f"It passes on these [of the module](#outputs-of-etcd-cluster): {codes(passed_on)}."
    if own_outputs := {name: body for name, body in outputs.items() if name not in of_module}:
        yield _outputs(own_outputs)


def _variable(title: str, body: str) -> Iterator[str]:
    kind, default = _argument(body, "type"), _argument(body, "default")
    facts = [f"Default: `{default}`" if default else "**Required**"]
    yield from (f"### {title}", _description(body))
    yield from (verbatim(kind), bullets(facts)) if "\n" in kind else (bullets((f"Type: `{kind}`", *facts)),)


def _outputs(blocks: dict[str, str]) -> str:
    rows = ((f"`{name}`", _description(body)) for name, body in blocks.items())
    return table(("output", "meaning"), rows)


def _description(body: str) -> str:
    return inline(json.loads(_argument(body, "description")))


def _blocks(folder: Path, kind: str) -> dict[str, str]:
    """Return the body of each block of this kind, by name."""
    text = "\n".join(each.read_text(encoding="utf-8") for each in sorted(folder.glob("*.tf")))
    return dict(re.findall(rf'^{kind} "([\w-]+)" \{{\n(.*?)^\}}$', text, re.MULTILINE | re.DOTALL))


def _argument(body: str, name: str) -> str:
    """Return the expression of a block's argument as it is written, or "" if there is none."""
    found = re.search(rf"^{name} *= (.*(?:\n[ )}}\]].*)*)", textwrap.dedent(body), re.MULTILINE)
    return found[1] if found else ""
