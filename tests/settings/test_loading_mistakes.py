"""Invalid settings: each mistake is one problem, with its key, the value found and what was expected."""

from collections.abc import Callable
from operator import attrgetter
from pathlib import Path

import pytest

from agent.settings import loading
from agent.settings.declaration import ENVIRONMENT_PREFIX
from agent.settings.problems import Problem, SettingsError

GOOD = """
[cluster]
name = "prod"
[storage]
bucket = "acme-etcd"
"""


Problems = Callable[..., tuple[Problem, ...]]


def refused(
    path: Path | None, env: dict[str, str] | None = None, flags: dict[str, str] | None = None
) -> tuple[Problem, ...]:
    with pytest.raises(SettingsError) as raised:
        loading.load(path, env or {}, flags or {})
    return raised.value.problems


@pytest.fixture
def problems_of(tmp_path: Path) -> Problems:
    def load(toml: str | bytes = GOOD, **sources: dict[str, str]) -> tuple[Problem, ...]:
        path = tmp_path / "config.toml"
        path.write_bytes(toml if isinstance(toml, bytes) else toml.encode())
        return refused(path, **sources)

    return load


# One mistake each: the text added to GOOD, the key, and a part of what was expected.
IN_THE_FILE = [
    ('[etcd]\nclient_port = "2,379"', "etcd.client_port", "a whole number from 1 to 65535"),
    ("[etcd]\nclient_port = 0", "etcd.client_port", "from 1 to 65535"),
    ("[etcd]\nclient_port = 65536", "etcd.client_port", "from 1 to 65535"),
    ("[etcd]\nclient_port = true", "etcd.client_port", "a whole number"),
    ("[etcd]\nclient_port = 2379.0", "etcd.client_port", "a whole number"),
    ("[etcd]\npeer_port = 2379", "etcd.peer_port", "a port that etcd.client_port does not use"),
    ("[etcd]\nmetrics_port = 2380", "etcd.metrics_port", "a port that etcd.peer_port does not use"),
    ('[http]\nlisten = "0.0.0.0:2381"', "http.listen", "a port that etcd.metrics_port does not use"),
    ('[http]\nlisten = "9379"', "http.listen", "an IP address and a port"),
    ('[http]\nlisten = ":"', "http.listen", "an IP address and a port"),
    ('[http]\nlisten = "0.0.0.0:0"', "http.listen", "an IP address and a port"),
    ('[http]\nlisten = "0.0.0.0:99999"', "http.listen", "an IP address and a port"),
    ('[http]\nlisten = "example:9379"', "http.listen", "an IP address and a port"),
    ('[http]\nlisten = "::1:9379"', "http.listen", "an IP address and a port"),
    ('[http]\nlisten = "[127.0.0.1]:9379"', "http.listen", "an IP address and a port"),
    ("[http]\nlisten = 9379", "http.listen", "an IP address and a port"),
    ('[auth]\nuser = "root"', "auth.password_file", "because auth.user is set"),
    ('[auth]\npassword_file = "/etc/etcd-password"', "auth.user", "because auth.password_file is set"),
    ('[auth]\nuser = "ro ot"\npassword_file = "/etc/etcd-password"', "auth.user", "a user's name"),
    ('[auth]\npassword = "hunter2"', "auth.password", "a known setting"),
    ('[etcd]\ndata_root = "var/lib/etcd"', "etcd.data_root", "an absolute path"),
    ('[etcd]\ndata_root = "/"', "etcd.data_root", "an absolute path"),
    ('[etcd]\ndata_root = "/var/../etc"', "etcd.data_root", 'without ".."'),
    ('[etcd]\ndata_root = ""', "etcd.data_root", "an absolute path"),
    ('[etcd]\nbinary = ""', "etcd.binary", "a command's name or absolute path"),
    ('[etcd]\nbinary = "etcd --force"', "etcd.binary", "a command's name"),
    ('[etcd]\nbinary = "etcd\\nrm"', "etcd.binary", "a command's name"),
    ('[etcd]\nsupervisor = "docker"', "etcd.supervisor", '"systemd" or "process"'),
    ("[etcd]\nquota_backend_bytes = 1", "etcd.quota_backend_bytes", "a size from 16MiB to 64GiB"),
    ('[etcd]\nquota_backend_bytes = "8G"', "etcd.quota_backend_bytes", 'write "8GB" or "8GiB"'),
    ("[etcd]\nquota_backend_bytes = true", "etcd.quota_backend_bytes", "a size"),
    ('[etcd]\nauto_compaction_retention = "31d"', "etcd.auto_compaction_retention", "from 0s to 30d"),
    ("[etcd]\nheartbeat_ms = 5", "etcd.heartbeat_ms", "from 10 to 10000 ms"),
    ("[etcd]\nheartbeat_ms = 300", "etcd.election_ms", "at least 5 × etcd.heartbeat_ms"),
    ("[etcd]\nelection_ms = 60000", "etcd.election_ms", "from 50 to 50000 ms"),
    ("[etcd]\nelection_ms = 400", "etcd.election_ms", "at least 5 × etcd.heartbeat_ms"),
    (
        '[etcd]\nelection_ms = 7000\n[timing]\netcd_membership_timeout = "30s"',
        "timing.leaderless_grace",
        "at least 5 × etcd.election_ms",
    ),
    ('[etcd.extra]\ndata-dir = "/x"', "etcd.extra", "the agent sets data-dir itself"),
    ('[etcd.extra]\ninitial-cluster-state = "new"', "etcd.extra", "the agent sets initial-cluster-state itself"),
    ('[etcd.extra]\nforce-new-cluster = "true"', "etcd.extra", "force-new-cluster would make"),
    ('[etcd.extra]\npeer-trusted-ca-file = "/x"', "etcd.extra", "the agent sets peer-trusted-ca-file itself"),
    ('[etcd.extra]\nLog_Level = "x"', "etcd.extra", "a flag's name in lower-case letters"),
    ("[etcd.extra]\nsnapshot-count = {}", "etcd.extra", "a text of one line"),
    ('[etcd]\nextra = "x"', "etcd.extra", "etcd's flags"),
    ('[discovery]\ntags = "etcd-cluster"', "discovery.tags", "must be NAME=VALUE"),
    ("[discovery.tags]\nteam = [3]", "discovery.tags", "a tag's value"),
    ('[discovery.tags]\nteam = "prod-*"', "discovery.tags", "without * and ?"),
    ('[discovery.tags]\n"" = "x"', "discovery.tags", "a tag's key"),
    ('[snapshots]\ninterval = "1s"', "snapshots.interval", "from 10s to 7d"),
    ("[snapshots]\ninterval = 300", "snapshots.interval", "a duration"),
    ('[snapshots]\ninterval = "-5m"', "snapshots.interval", "a duration"),
    ('[snapshots]\ninterval = "5M"', "snapshots.interval", "a duration"),
    ('[snapshots]\ninterval = ""', "snapshots.interval", "a duration"),
    ('[snapshots]\ninterval = "9999999d9999999d9999999d9999999d9999999d9999999d"', "snapshots.interval", "a duration"),
    ('[timing]\nloop_interval = "0s"', "timing.loop_interval", "from 500ms to 1m"),
    ('[timing]\nloop_interval = "2h"', "timing.loop_interval", "from 500ms to 1m"),
    ('[timing]\npatient_interval = "10m"', "timing.patient_interval", "from 500ms to 1m"),
    ('[timing]\nbusy_interval = "6s"', "timing.busy_interval", "at most timing.loop_interval"),
    ('[timing]\nreport_max_age = "10s"', "timing.report_max_age", "more than 2 × timing.report_interval"),
    ('[timing]\ntrouble_fleet_interval = "2m"', "timing.trouble_fleet_interval", "at most timing.fleet_interval"),
    ('[timing]\nreport_max_age = "31s"', "timing.report_max_age", "at most timing.leaderless_grace"),
    (
        '[timing]\nleaderless_grace = "2s"\nreport_max_age = "2s"\nreport_interval = "500ms"',
        "timing.leaderless_grace",
        "at least 5 × etcd.election_ms",
    ),
    (
        '[timing]\netcd_membership_timeout = "7s"',
        "timing.etcd_membership_timeout",
        "more than 5s + 2 × etcd.election_ms",
    ),
    ('[tls]\nmode = "ca"\ncert = "/cert.pem"', "tls.cert", 'with "ca" it is not used'),
    ('[tls]\nalso = "ca"', "tls.also", 'also = "off"'),
    ('[tls]\nmode = "ca"\nalso = "ca"', "tls.also", "another value than tls.mode"),
    ('[tls]\nmode = "ca"\nalso = "files"\nca = "/ca.pem"', "tls.peer_ca", 'since tls.also is "files"'),
    ("[http]\ntls = true", "http.tls", 'tls.mode = "files" or "ca"'),
    ('[tls]\nmode = "ca"\nlife = "1s"', "tls.life", "30s"),
    ('[tls]\nparameters = "/aws/etcd"', "tls.parameters", "a path such as"),
    ('[tls]\nnames = "Etcd Prod"', "tls.names", "commas between"),
    ('[tls]\nmode = "on"', "tls.mode", '"off", "files" or "ca"'),
    ('[tls]\nca = "/etc/ca.pem"', "tls.ca", 'tls.mode = "files"'),
    ('[log]\nlevel = "loud"', "log.level", '"debug", "info"'),
    ('[log]\nformat = "xml"', "log.format", '"auto", "text" or "json"'),
    ("[etcd]\nclient_prot = 2379", "etcd.client_prot", "did you mean etcd.client_port?"),
    ("[etdc]\nclient_port = 2379", "etdc", "did you mean etcd?"),
    ('[etcd]\nlisten = "0.0.0.0:1"', "etcd.listen", "did you mean http.listen?"),
    ("[log]\nxyzzy = 1", "log.xyzzy", "one of level, format"),
    ("[xyzzy]\na = 1", "xyzzy", "one of cluster, discovery"),
    ('[etcd]\n"tls.mode" = 1', "etcd.tls.mode", "a known setting"),
]


@pytest.mark.parametrize(("toml", "key", "expected"), IN_THE_FILE)
def test_one_mistake_in_the_file_is_one_problem(toml: str, key: str, expected: str, problems_of: Problems) -> None:
    (problem,) = problems_of(GOOD + toml)
    assert problem.key == key
    assert expected in problem.expected
    assert problem.source == "default" or problem.source.endswith("config.toml")


REQUIRED = {"cluster.name": "prod", "storage.bucket": "acme"}
VALID_NAMES = {"cluster.name": ["a", "prod-2", "a" * 63], "storage.bucket": ["acme.etcd", "acme-etcd-2", "a" * 63]}
INVALID_NAMES = {
    "cluster.name": ["Prod", "", "-prod", "prod-", "a.b", "a/b", "a" * 64],
    "storage.bucket": [
        *("ab", "a" * 64, "Acme", "acme_etcd", "acme..etcd", "-acme", "acme-", "s3://", "acme/etcd"),
        *("192.168.1.1", "xn--acme", "sthree-acme", "acme-s3alias", "acme--ol-s3"),  # reserved by S3
    ],
    "storage.prefix": ["//", "etcd//", "a//b", "a/../b", ".", "a b", "é", "x" * 513, "s3://x"],
}


@pytest.mark.parametrize(("key", "name"), [(key, name) for key, names in VALID_NAMES.items() for name in names])
def test_valid_names(key: str, name: str) -> None:
    assert attrgetter(key)(loading.load(None, flags=REQUIRED | {key: name})) == name


@pytest.mark.parametrize(("key", "name"), [(key, name) for key, names in INVALID_NAMES.items() for name in names])
def test_invalid_names(key: str, name: str) -> None:
    assert [each.key for each in refused(None, flags=REQUIRED | {key: name})] == [key]


def test_a_name_must_be_a_string(problems_of: Problems) -> None:
    assert [each.key for each in problems_of(GOOD.replace('"prod"', "3"))] == ["cluster.name"]


def test_tls_files_are_all_needed(problems_of: Problems) -> None:
    found = problems_of(GOOD + '[tls]\nmode = "files"\nca = "/ca.pem"\ncert = "cert.pem"')
    assert {p.key for p in found} == {"tls.cert", "tls.key", "tls.peer_ca", "tls.peer_cert", "tls.peer_key"}


def test_required_settings_are_named() -> None:
    assert {each.key: each.got for each in refused(None)} == {"cluster.name": "nothing", "storage.bucket": "nothing"}


def test_all_problems_at_once(problems_of: Problems) -> None:
    """From file, environment and flags, contradictions included, although a required setting is missing."""
    found = problems_of(
        '[cluster]\nname = "PROD"\n[etcd]\nclient_port = "x"\nelection_ms = 300\n[nonsense]\n',
        env={f"{ENVIRONMENT_PREFIX}LOG__LEVEL": "loud", f"{ENVIRONMENT_PREFIX}LOG__COLOUR": "red", "UNRELATED": "1"},
        flags={"timing.loop_interval": "never", "no.such": "1"},
    )
    assert [p.key for p in found] == [
        "cluster.name",
        "etcd.client_port",
        "nonsense",
        f"{ENVIRONMENT_PREFIX}LOG__COLOUR",
        "log.level",
        "timing.loop_interval",
        "no.such",
        "storage.bucket",
        "etcd.election_ms",
    ]


def test_a_flag_does_not_hide_a_mistake_in_the_file(problems_of: Problems) -> None:
    (problem,) = problems_of(GOOD + "[etcd]\nclient_port = 0", flags={"etcd.client_port": "2379"})
    assert problem.key == "etcd.client_port"


def test_a_misspelt_required_setting_is_one_problem(problems_of: Problems) -> None:
    (problem,) = problems_of('[cluster]\nnmae = "prod"\n[storage]\nbucket = "acme"')
    assert problem.expected == "a known setting: did you mean cluster.name?"


def test_an_unknown_variable_gets_a_suggestion(problems_of: Problems) -> None:
    (problem,) = problems_of(env={f"{ENVIRONMENT_PREFIX}ETCD__CLIENT_PROT": "1"})
    assert problem.expected.endswith(f"did you mean {ENVIRONMENT_PREFIX}ETCD__CLIENT_PORT?")


IN_THE_ENVIRONMENT = {
    "etcd.client_port": ["port", "", "٣", "9" * 5000],
    "timing.loop_interval": ["5"],
    "discovery.tags": ["prod", "{ a = 1.10 }", "{ a = "],
    "load_balancer.target_groups": ["etcd", "[1]", "[", "arn:aws:elasticloadbalancing:eu-west-1:1:loadbalancer/x"],
    "autoscaling.hooks": ["a hook"],
    "storage.bucket": ["\udc80"],
}


@pytest.mark.parametrize("key", IN_THE_ENVIRONMENT)
def test_mistakes_in_the_environment(key: str, problems_of: Problems) -> None:
    variable = ENVIRONMENT_PREFIX + key.upper().replace(".", "__")
    for text in IN_THE_ENVIRONMENT[key]:
        found = problems_of(env={variable: text})
        assert [(each.key, each.source) for each in found] == [(key, f"environment {variable}")], text


def test_the_value_of_an_unknown_setting_is_not_shown(problems_of: Problems) -> None:
    """It may be a password, for which the settings have only `auth.password_file`."""
    found = problems_of(
        b'[auth]\npassword = "hunter2"\n[login]\npassword = "hunter2"\n',
        env={"ETCD_ASG_AGENT__AUTH__PASSWORD": "hunter2"},
        flags={"auth.secret": "hunter2"},
    )
    assert {each.key for each in found} >= {"auth.password", "login", "ETCD_ASG_AGENT__AUTH__PASSWORD", "auth.secret"}
    assert "hunter2" not in str(found)


def test_a_password_behind_the_users_name_is_not_shown(problems_of: Problems) -> None:
    found = problems_of(b"", flags={"auth.user": "root:hunter2"})
    assert "auth.user" in {each.key for each in found}
    assert "hunter2" not in str(found)


UNREADABLE = [
    (b"[cluster\nname = 1", "line 1"),
    (b'[cluster]\nname = "prod"\nname = "prod2"\n', "line 3"),
    (b"name = \xe9", "another encoding than UTF-8"),
    (b"a = " + b"[" * 10_000, ""),
    (b"a = " + b"9" * 10_000, ""),
]


@pytest.mark.parametrize(("content", "got"), UNREADABLE, ids=["syntax", "twice", "encoding", "deep", "huge"])
def test_a_broken_file_is_the_only_problem(content: bytes, got: str, problems_of: Problems) -> None:
    """Required settings may be in the unreadable part, so they are not reported as missing."""
    (problem,) = problems_of(content)
    assert got in problem.got
    assert "\n" not in str(problem)


def test_a_missing_file_and_a_folder() -> None:
    assert [each.got for each in refused(Path(__file__).with_name("none.toml"))] == ["no such file"]
    assert [each.got for each in refused(Path(__file__).parent)] == ["Is a directory"]


def test_a_section_that_is_no_table(problems_of: Problems) -> None:
    (problem,) = problems_of('cluster = "prod"\n[storage]\nbucket = "acme"')
    assert str(problem).endswith("config.toml): got 'prod'; expected a table: [cluster]")


def test_aes256_takes_no_kms_key(problems_of: Problems) -> None:
    toml = GOOD.replace("[storage]", '[storage]\nencryption = "AES256"\nkms_key_id = "abc"')
    (problem,) = problems_of(toml)
    assert problem.key == "storage.encryption"
