"""Valid settings: their sources, their values, and the files generated from the declarations."""

import dataclasses
import json
import tomllib
from contextlib import chdir
from datetime import timedelta
from operator import attrgetter
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.model.policy import Policy
from agent.settings import loading
from agent.settings.declaration import ENVIRONMENT_PREFIX, Layer
from agent.settings.kinds import Address, Duration, duration_text
from agent.settings.policy import policy
from agent.settings.printing import example
from agent.settings.problems import SettingsError
from agent.settings.schema import DECLARED, SECTIONS

MINIMUM = {"cluster.name": "prod", "storage.bucket": "acme-etcd"}


def test_two_settings_are_enough() -> None:
    settings = loading.load(None, flags=MINIMUM)
    assert settings.etcd.data_root == Path("/var/lib/etcd")
    assert settings.timing.loop_interval == timedelta(seconds=3)
    assert settings.http.listen == Address("0.0.0.0", 9379)
    assert settings.discovery.tags == ()
    assert settings.origins["etcd.binary"] == "default"


def test_later_sources_win(tmp_path: Path) -> None:
    path = tmp_path / "c.toml"
    path.write_text('[cluster]\nname="file"\n[storage]\nbucket="file"\n[log]\nlevel="debug"\n')
    env = {f"{ENVIRONMENT_PREFIX}CLUSTER__NAME": "env", f"{ENVIRONMENT_PREFIX}STORAGE__BUCKET": "env"}
    settings = loading.load(path, env, {"storage.bucket": "flag"})
    assert (settings.log.level, settings.cluster.name, settings.storage.bucket) == ("debug", "env", "flag")
    assert settings.origins["log.level"] == str(path)
    assert settings.origins["cluster.name"] == f"environment {ENVIRONMENT_PREFIX}CLUSTER__NAME"
    assert settings.origins["storage.bucket"] == "flag"
    assert settings.given == {"log.level": Layer.FILE, "cluster.name": Layer.ENVIRONMENT, "storage.bucket": Layer.FLAG}


@pytest.mark.parametrize("name", ["environment.toml", "flags.toml"])
def test_a_file_is_not_taken_for_another_source_by_its_name(name: str, tmp_path: Path) -> None:
    (tmp_path / name).write_text('[log]\nlevel="debug"\n')
    with chdir(tmp_path):
        settings = loading.load(Path(name), flags=MINIMUM)
    assert not settings.is_only_of_this_process("log.level")
    assert settings.is_only_of_this_process("cluster.name")


ARNS = tuple(f"arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/{name}/0123abcd" for name in "ba")
TAGS = (("etcd-cluster", "prod"), ("team", "a b"))


@pytest.mark.parametrize(
    ("key", "text", "value"),
    [
        ("discovery.tags", "etcd-cluster=prod,team=a b", TAGS),
        ("discovery.tags", '{ etcd-cluster = "prod", team = "a b" }', TAGS),
        ("load_balancer.target_groups", ",".join(ARNS), ARNS),
        ("load_balancer.target_groups", json.dumps(ARNS), ARNS),
        ("load_balancer.target_groups", ", ".join(ARNS * 2), ARNS),
        ("etcd.quota_backend_bytes", "8GiB", 8 * 2**30),
        ("etcd.extra", "snapshot-count=5000", (("snapshot-count", "5000"),)),
        ("http.listen", "[::1]:9000", Address("::1", 9000)),
    ],
)
def test_values_from_the_environment(key: str, text: str, value: object) -> None:
    assert attrgetter(key)(loading.load(None, {_variable(key): text}, MINIMUM)) == value


def _variable(key: str) -> str:
    return ENVIRONMENT_PREFIX + key.upper().replace(".", "__")


def test_an_ipv6_address_is_written_in_brackets() -> None:
    assert str(Address("::1", 9000)) == "[::1]:9000"


@given(st.integers(0, 366 * 86_400_000).map(lambda ms: timedelta(milliseconds=ms)))
def test_durations_survive_being_written(span: timedelta) -> None:
    assert Duration(timedelta(0), timedelta(days=366)).read_text(duration_text(span)) == span


def test_every_default_survives_being_written() -> None:
    for one in DECLARED.values():
        again = one.kind.read(tomllib.loads(f"value = {one.kind.toml(one.default)}")["value"])
        assert again == one.default, one.key


def test_the_keys_and_defaults_in_the_released_file_stay_true() -> None:
    """An upgrade keeps the settings file, so instances still have this one."""
    path = Path(__file__).with_name("released_config.toml")
    changed_defaults = {("[snapshots]", "#keep_hourly = 24")}  # each has its upgrade step in the changelog
    assert _assignments(path.read_text()) - _assignments(example()) == changed_defaults


def _assignments(config: str) -> set[tuple[str, str]]:
    """Return each `key = value` line with its section, including the lines that are commented out."""
    section, found = "", set()
    for line in config.splitlines():
        if line.startswith("["):
            section = line.split()[0]
        elif line and not line.startswith("# "):
            found.add((section, line))
    assert found
    return found


def test_the_example_loads_with_and_without_its_commented_lines(tmp_path: Path) -> None:
    path = tmp_path / "c.toml"
    path.write_text(example())
    plain = loading.load(path)
    path.write_text(
        "\n".join(line.removeprefix("#") if "# " not in line[:2] else line for line in example().splitlines())
    )
    assert loading.load(path) == plain


def test_every_setting_is_documented_in_one_line() -> None:
    for one in DECLARED.values():
        assert one.doc
        assert "\n" not in one.doc + one.kind.expected
    assert list(SECTIONS) == list(dict.fromkeys(one.section for one in DECLARED.values()))


def test_defaults_equal_those_of_the_policy() -> None:
    """Otherwise the tests of the rules would run with other values than the agent."""
    sections = ("timing", "etcd", "snapshots", "maintenance", "autoscaling", "volumes")
    ours = {one.name: one.default for one in DECLARED.values() if one.section in sections}
    renamed = {
        "trouble_interval": "trouble_fleet_interval",
        "patient_trouble_interval": "patient_trouble_fleet_interval",
        "restart_backoff_max": "etcd_restart_backoff_max",
        "snapshot_interval": "interval",
        "quota_bytes": "quota_backend_bytes",
        "maintenance_after": "after",
    }
    ours["issues_certificates"] = DECLARED["tls.mode"].default == "ca"
    ours["plain_text_chosen"] = policy(loading.load(None, flags=MINIMUM)).plain_text_chosen
    for theirs in dataclasses.fields(Policy):
        name = renamed.get(theirs.name, theirs.name)
        if isinstance(theirs.default, timedelta | int):
            assert ours[name] == theirs.default, theirs.name


@pytest.mark.parametrize(
    ("given", "is_chosen"), [({}, False), ({"tls.mode": "off"}, True), ({"tls.mode": "ca"}, False)]
)
def test_plain_text_is_chosen_only_by_setting_the_mode(given: dict[str, str], is_chosen: bool) -> None:
    assert policy(loading.load(None, flags={**MINIMUM, **given})).plain_text_chosen is is_chosen


def test_a_setting_reaches_the_policy_field_of_the_same_name() -> None:
    flags = {"timing.drain": "7s", "snapshots.keep_daily": "3", "maintenance.nospace": "true", "etcd.client_port": "99"}
    found = policy(loading.load(None, flags={**MINIMUM, **flags}))
    assert (found.drain, found.keep_daily, found.nospace, found.client_port) == (timedelta(seconds=7), 3, True, 99)


# ---- no input raises anything but SettingsError -------------------------------------------------------------------

_keys = st.sampled_from([*DECLARED, *SECTIONS, "x.y", ""]) | st.text()
_values = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats()
    | st.text()
    | st.sampled_from(["5s", "prod", "{", "{}", "a=b", "1e9d"]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(), inner, max_size=3),
    max_leaves=5,
)


def _load(path: Path | None, env: dict[str, str], flags: dict[str, str]) -> None:
    try:
        loading.load(path, env, flags)
    except SettingsError as error:
        problems = error.problems
    else:
        problems = ()
    assert all(str(problem).isprintable() for problem in problems)


@given(st.dictionaries(_keys, st.text() | st.sampled_from(["5s", "{a='b'}", "1"])), st.dictionaries(_keys, st.text()))
def test_garbage_in_environment_and_flags(env: dict[str, str], flags: dict[str, str]) -> None:
    _load(None, {_variable(key): text for key, text in env.items()}, flags)


@given(st.binary() | st.text().map(lambda text: text.encode("utf-8", "surrogatepass")))
def test_garbage_in_the_file(tmp_path_factory: pytest.TempPathFactory, content: bytes) -> None:
    path = tmp_path_factory.getbasetemp() / "garbage.toml"
    path.write_bytes(content)
    _load(path, {}, {})


def _toml(value: object) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, dict):
        return "{" + ", ".join(f"{_quoted(k)} = {_toml(v)}" for k, v in value.items()) + "}"
    if isinstance(value, list):
        return "[" + ", ".join(map(_toml, value)) + "]"
    return _quoted(value) if isinstance(value, str) else str(value or 0)


def _quoted(text: str) -> str:
    return '"' + "".join(f"\\U{ord(c):08X}" for c in text if not 0xD800 <= ord(c) < 0xE000) + '"'


@given(st.lists(st.tuples(_keys, _values), max_size=6))
def test_garbage_in_good_toml(tmp_path_factory: pytest.TempPathFactory, content: list[tuple[str, object]]) -> None:
    lines = (".".join(map(_quoted, key.split("."))) + f" = {_toml(value)}" for key, value in content)
    path = tmp_path_factory.getbasetemp() / "toml.toml"
    path.write_text("\n".join(lines))
    _load(path, {}, {})
