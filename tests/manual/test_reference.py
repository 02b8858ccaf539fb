"""The generated pages are current and complete. Completeness is checked by other means than the generator's."""

import argparse
import ast
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator

import pytest

from agent.cli.completion import all_parsers
from agent.cli.shared.places import PLACES
from agent.settings.loading import load
from agent.settings.printing import example
from agent.telemetry.metrics import Metrics
from agent.telemetry.status import Sources, _answer
from tests.kit.checkout import ROOT
from tools.render_docs.markup import help_text, inline
from tools.render_docs.reference import FOLDER, PAGES, rendered


def page(name: str) -> str:
    return (FOLDER / name).read_text(encoding="utf-8")


def sections(text: str, level: str = "#+") -> dict[str, str]:
    _, *parts = re.split(rf"^{level} (.*)\n", text, flags=re.MULTILINE)
    return dict(zip(parts[::2], parts[1::2], strict=True))


def first_column(text: str) -> set[str]:
    return set(re.findall(r"^\| `(.*?)` \|", text, re.MULTILINE))


def sources(*patterns: str) -> list[str]:
    return [path.read_text(encoding="utf-8") for each in patterns for path in ROOT.glob(each)]


@pytest.mark.parametrize("name", PAGES)
def test_the_page_is_current(name: str) -> None:
    assert page(name) == rendered(name), "run `python -m tools.render_docs`"


@pytest.mark.tier("push")
def test_the_pages_are_the_same_in_another_environment() -> None:
    code = "import json, tools.render_docs.reference as r; print(json.dumps({n: r.rendered(n) for n in r.PAGES}))"
    other = {"COLUMNS": "30", "FORCE_COLOR": "1", "LC_ALL": "C", "TZ": "Asia/Tokyo", "ETCD_ASG_AGENT_CLUSTER": "other"}
    other |= dict.fromkeys(("HOME", "TMPDIR", "LAB_STATE_DIR"), "/elsewhere")
    printed = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, env=os.environ | other)
    assert json.loads(printed) == {name: rendered(name) for name in PAGES}


def test_every_command_has_its_options_explained_and_says_where_it_runs() -> None:
    entries = sections(page("commands.md"))
    parsers = {each.prog.partition(" ")[2]: each for each in all_parsers()[1:]}
    assert parsers.keys() >= PLACES.keys()
    of_the_lab = [name for name in parsers if name.startswith("lab ")]
    assert [name for name in of_the_lab if f"| `{name}" not in entries["lab"]] == []
    parsers = {name: each for name, each in parsers.items() if name not in (*of_the_lab, "new-volume")}
    assert entries.keys() - {"Commands", "Shared options"} == parsers.keys()
    shared = {"--json", *re.findall(r"^- `(-[\w-]+)", entries["Shared options"], re.MULTILINE)}
    for name, parser in parsers.items():
        entry = entries[name]
        shown = (each for each in parser._actions if each.help != argparse.SUPPRESS)
        options = {option for each in shown for option in each.option_strings} - {"-h", "--help"}
        explained = set(re.findall(r"`(-[\w-]+)", " ".join(re.findall(r"^- `.*?`:", entry, re.MULTILINE))))
        assert options - shared <= explained, f"{name}: give each option a help text"
        takes_all = parser._subparsers or {"--cluster", "--profile", "--region", "--config", "--set"} <= options
        assert takes_all or "Of the shared options it takes" in entry, name
        assert parser._subparsers or "**Runs**" in entry, f"add {name} to agent/cli/shared/places.py"
        assert ("started by systemd" in entry) == bool(parser.get_default("for_units")), name


def test_every_setting_has_its_default_and_a_variable_that_sets_it() -> None:
    entries = sections(page("settings.md"), "###")
    defaults = {
        f"{section.partition(']')[0]}.{name}": value
        for section in example().split("\n[")[1:]
        for name, value in re.findall(r"^#?(\w+) = (.*)", section, re.MULTILINE)
    }
    assert entries.keys() == defaults.keys()
    assert [key for key, value in defaults.items() if f"`{value}`\n" not in entries[key]] == []
    (prefix,) = re.findall(r"`(\w+)` and the setting's name in capitals, with two underscores", page("settings.md"))
    variables = {key: prefix + key.upper().replace(".", "__") for key in entries}
    origins = load(None, {variables[key]: value.strip('"') for key, value in defaults.items()}).origins
    assert [key for key, origin in origins.items() if variables[key] not in origin] == []


def test_every_metric_has_its_type_and_labels() -> None:
    """A scrape has the type even of a metric without a series."""
    scrape = Metrics(version="0", rules=["a"], blockers=["b"]).exposition()[0].decode()
    listed = re.findall(r"^- \*\*`(\w+)(?:\{(.*?)\})?`\*\* \((\w+)\)", page("metrics.md"), re.MULTILINE)
    assert {(name, kind) for name, _, kind in listed} == set(re.findall(r"^# TYPE (\w+) (\w+)", scrape, re.MULTILINE))
    labels = {name: set(names.split(",")) for name, names, _ in listed}
    for name, pairs in re.findall(r"^(\w+)(?<!_bucket)\{(.*)\}", scrape, re.MULTILINE):
        assert set(re.findall(r'(\w+)="', pairs)) == labels[name]
    assert labels["etcd_asg_agent_copy_lag_seconds"] == {"missing"}


def test_no_metric_is_registered_elsewhere_or_later() -> None:
    (source,) = (
        each for each in sources("agent/**/*.py") if re.search(r"(from|import) prometheus_client(?!\.parser)", each)
    )
    for method in source.split("    def ")[1:]:
        if re.search(r"self\._(new|register)_|registry=|\.register\(", method):
            assert method.startswith(("__init__", "_register_", "_new_")), method


def test_every_route_and_flag_in_the_servers_code_is_listed() -> None:
    code = "".join(sources("agent/telemetry/status.py", "agent/telemetry/runbook.py"))
    code = re.sub(r"^ROUTES = \{.*?^\}", "", code, flags=re.MULTILINE | re.DOTALL)
    paths = set(re.findall(r'(?<!href=)"(/[\w./-]*)"', code)) - {"/docs", "/docs/"} | {"/docs/NAME"}
    flags = re.findall(r'_has_flag\(\w+, "([\w-]+)"\)', code)
    listed = [each.partition("?") for each in first_column(sections(page("routes.md"))["The agent"])]
    assert {path for path, _, _ in listed} == paths, "describe it in ROUTES"
    assert sorted(flag for _, _, flag in listed if flag) == sorted(flags), "describe it in ROUTES"


def test_every_listed_route_answers() -> None:
    agent = Sources(lambda _: (b"", "text/plain"), lambda: (True, ""), lambda: (True, ""), dict)
    for route in first_column(sections(page("routes.md"))["The agent"]):
        assert _answer(agent, route.replace("NAME", "routes"))[0] in (200, 503), route


def numbers(node: ast.AST | None) -> Iterator[int]:
    """Yield the whole numbers that stand as an expression's value, or as one of its values."""
    match node:
        case ast.Constant(value=int(value)):
            yield value
        case ast.IfExp(body=first, orelse=second):
            yield from (*numbers(first), *numbers(second))
        case ast.Tuple(elts=values) | ast.Dict(values=values) | ast.BoolOp(values=values):
            yield from (number for each in values for number in numbers(each))


def exit_codes(source: str) -> Iterator[int]:
    """Yield each number that is returned, passed to an exit, or named as an exit code."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Return(value=value) if not isinstance(value, ast.Tuple | ast.Dict):
                yield from numbers(value)
            case ast.Call(func=ast.Attribute(attr="exit" | "_exit") | ast.Name(id="SystemExit"), args=[value, *_]):
                yield from numbers(value)
            case ast.Assign(targets=[name], value=value) | ast.AnnAssign(target=name, value=value):
                if (found := list(numbers(value))) and re.search(r"EXIT|code$", ast.unparse(name)):
                    yield from found


def test_every_exit_code_in_the_commands_code_is_listed() -> None:
    commands = sources("agent/cli/**/*.py", "lab/commands/*.py", "agent/daemon/run.py")
    listed = re.findall(r"^\| (\d+) \|", sections(page("exit-codes.md"))["Exit codes"], re.MULTILINE)
    assert {code for each in commands for code in exit_codes(each)} == set(map(int, listed)), "describe it in MEANINGS"


@pytest.mark.parametrize(
    "source", ["return 7", "return x if y else 7", "sys.exit(7)", "raise SystemExit(7)", "EXITS = {a: 7}", "code = 7"]
)
def test_each_form_of_an_exit_code_is_found(source: str) -> None:
    assert list(exit_codes(source)) == [7]


def test_every_terraform_variable_and_output_is_listed() -> None:
    modules = {f"Module {each.name}": f"modules/{each.name}/" for each in ROOT.glob("terraform-example/modules/*")}
    parts = sections(page("terraform-variables.md"), "##")
    for title, folder in {"The example": "", **modules}.items():
        code = "\n".join(sources(f"terraform-example/{folder}*.tf"))
        variables, _, outputs = parts[title].partition("### Outputs")
        described = (each.partition(" of ")[0] for each in sections(variables))
        listed = {*described, *re.findall(r"`(\w+)`", variables.partition("###")[0])}
        assert listed == set(re.findall(r'\bvariable\s+"(.*?)"', code))
        passed_on = re.findall(r"`(\w+)`", outputs.partition("|")[0])
        assert {*first_column(outputs), *passed_on} == set(re.findall(r'\boutput\s+"(.*?)"', code))


def test_plain_text_is_not_taken_for_markup() -> None:
    assert inline("*.a _b._c d_e [f] <g> `*` --h log.level docs/tasks/tls.md") == (
        r"\*.a \_b.\_c d_e \[f\] &lt;g> `*` `--h` `log.level` [docs/tasks/tls.md](../tasks/tls.md)"
    )
    blocks = help_text("One\nline:\n  a b  first\n       half\n  c\n\nSteps:\n 1. Do\n    it.")
    assert list(blocks) == ["One line:", "- `a b`: first half\n- `c`", "Steps:", "1. Do it."]
