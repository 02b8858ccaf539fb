"""`etcd-asg-agent config check | show | example`: validates or prints the settings."""

import argparse
import json
from collections.abc import Iterable

from agent.cli.shared import console
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.model.etcd.risky_flags import risky_flags
from agent.model.etcd.versions import minor_of
from agent.model.faults import CallError
from agent.settings.loading import PartlyValid
from agent.settings.printing import example
from agent.settings.problems import Problem, SettingsError
from agent.settings.schema import DECLARED, Settings
from agent.settings.validation import reserved_names

# Only `etcd.extra` needs these.
lazy from agent.host.etcd_binary import EtcdBinary
lazy from agent.host.etcd_trial import try_flags
lazy from agent.model.etcd.flags import Effect, fix_for
lazy from agent.wiring.tls_files import key_kinds


def add_arguments(parser: argparse.ArgumentParser) -> None:
    verbs = parser.add_subparsers(metavar="VERB", required=True)
    for name, command, text in (
        ("check", config_check, "report all problems with the settings; exit code 2 if there are any"),
        ("show", config_show, "print every setting with its value and source"),
    ):
        verb = verbs.add_parser(name, help=text, description=text)
        add_settings_arguments(verb)
        verb.add_argument("--json", action="store_true", help="print JSON")
        verb.set_defaults(command=command)

    text = "print a settings file with every setting explained"
    verb = verbs.add_parser("example", help=text, description=text)
    verb.set_defaults(command=config_example)
    console.add_recorded_json(verb)


def config_check(args: argparse.Namespace) -> int:
    """Report all problems with the settings, or confirm that there are none.

    A *problem* fails the check: it is raised in a SettingsError, which gives exit code 2. A *warning* does not. Nor
    does a flag of `etcd.extra` that is *unchecked*, because this machine cannot try it.
    """
    # Go on even if some settings are invalid, so that one run reports every problem. `error.rest` has the defaults in
    # place of the invalid values.
    invalid: tuple[Problem, ...] = ()
    try:
        settings = load_settings(args)
    except PartlyValid as error:
        settings, invalid = error.rest, error.problems

    flag_problems, unchecked = _check_etcd_flags(settings)
    if not args.json:
        for reason in unchecked:
            console.note(f"etcd.extra was not fully checked: {reason}. Run this check on an instance.")

    warnings = _risks(settings)
    # `load_settings` accepts a bucket name that S3 has since reserved, because an older bucket may have it and its
    # agents must start. So only this command reports such a name.
    if problems := (*invalid, *reserved_names(settings), *flag_problems):
        _warn(warnings)
        raise SettingsError(problems)

    given_count = len(settings.given)
    warnings += map(str, settings.doubts)  # settings that are ignored, or were probably meant otherwise
    if args.json:
        notes = {name: texts for name, texts in (("unchecked", unchecked), ("warnings", warnings)) if texts}
        console.result({"ok": True, "problems": [], **notes})
    else:
        _warn(warnings)
        console.say(
            f"The settings are good: {given_count} given, {len(DECLARED) - given_count} left at their defaults."
        )

    return 0


def _risks(settings: Settings) -> list[str]:
    """Return a warning for each flag of `etcd.extra` that voids one of the agent's guarantees."""
    if not settings.etcd.extra:
        return []
    # With `line=None`, the flags are judged for any version of etcd. If the installed one ignores a flag,
    # `_check_etcd_flags` reports that. The kinds of key in the certificates show whether given cipher suites fit them.
    risks = risky_flags(dict(settings.etcd.extra), line=None, keys=key_kinds(settings))
    return [f"etcd.extra has {flag}: {risk.impact}; {risk.fix}" for flag, risk in risks.items()]


def _warn(warnings: Iterable[object]) -> None:
    for warning in warnings:
        console.note(f"Warning: {warning}.")


def _check_etcd_flags(settings: Settings) -> tuple[list[Problem], list[str]]:
    """Try `etcd.extra` with the installed etcd.

    Return a problem for each flag that etcd rejects, and the reasons why anything could not be checked on this machine.
    """
    extra = dict(settings.etcd.extra)
    binary = settings.etcd.binary
    if not extra:
        return [], []

    try:
        version = EtcdBinary(binary).version()
        verdicts = try_flags(binary, version, extra)
    except CallError as trouble:
        return [], [str(trouble)]

    # There is a verdict only for a flag that did not simply work. Each is a problem, except NO_ACCESS: etcd could not
    # open a file when this command ran it, but may succeed in its own systemd unit. Such a flag counts as unchecked.
    problems = [
        Problem(
            "etcd.extra",
            settings.origins["etcd.extra"],
            f"{verdict.flag} = {json.dumps(extra[verdict.flag])}, "
            f"which etcd {version} {verdict.effect} ({verdict.message})",
            f"a flag that it takes; {fix_for(verdict.flag, extra, minor_of(version))}",
        )
        for verdict in verdicts
        if verdict.effect is not Effect.NO_ACCESS
    ]
    return problems, [str(verdict) for verdict in verdicts if verdict.effect is Effect.NO_ACCESS]


def config_show(args: argparse.Namespace) -> int:
    """Print every setting with its value and source."""
    settings = load_settings(args)
    _warn(settings.doubts)
    shown = {key: (settings.toml(key), settings.origins[key]) for key in DECLARED}
    if args.json:
        console.result({key: {"value": settings.plain(key), "source": settings.origins[key]} for key in shown})
        return 0

    # Align the comments by the defaults only, so that one long value of the operator's does not widen every line.
    widest = max(len(f"{key} = {value}") for key, (value, source) in shown.items() if source == "default")
    for key, (value, source) in shown.items():
        console.rows([f"{f'{key} = {value}':<{widest}}  # {source}"])
    return 0


def config_example(_args: argparse.Namespace) -> int:
    """Print a config file that explains every setting."""
    console.record(
        settings={key: {"meaning": setting.doc, "expected": setting.kind.expected} for key, setting in DECLARED.items()}
    )
    console.data(example())
    return 0
