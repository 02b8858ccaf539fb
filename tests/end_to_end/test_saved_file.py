"""A saved backup of the production setup is restored by hand, and into another cluster."""

import json
import shutil

import pytest

from tests.kit.lab import recovery
from tests.kit.lab.production import production_lab
from tests.kit.lab.stored_chunks import wait_in_archive
from tests.kit.manual.pages import runs
from tests.kit.prometheus import host_of

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.every_line]

READ = """
etcd --data-dir restored --listen-peer-urls http://{host}:12380 --log-level fatal \\
  --listen-client-urls http://{host}:12379 --advertise-client-urls http://{host}:12379 &
trap 'kill $!; wait' EXIT
env -i PATH="$PATH" etcdctl --endpoints {host}:12379 --dial-timeout 1m --command-timeout 1m get /app/hello
"""


def archive(production, key, value):
    """Write a key that only the log archive has."""
    written = json.loads(production.type(f"etcdctl put {key} {value} --write-out=json"))
    wait_in_archive(production.lab, 1, written["header"]["revision"])


@runs("backups.md#save-a-file", "backups.md#open-a-file-with-authentication")
@pytest.mark.skipif(not shutil.which("openssl"), reason="`make tools` installs openssl")
def test_a_saved_file_is_opened_without_a_password(make_production, blocks):
    saves, restores, opens = blocks
    production = make_production(instances=1)
    host = host_of(production.lab)
    archive(production, "/app/hello", "archived")
    said = production.type(saves)
    assert f"docs/tasks/{opens.section}" in said
    assert "backup.db" in next(line for line in said.splitlines() if line.endswith("verified"))
    plan = production.type("etcd-asg-agent recover --from backup.db --dry-run")
    assert "may be another cluster's" not in plan, "the locks are kept only for the cluster's own file"
    production.type(restores)
    assert "user name is empty" in production.type(READ.format(host=host), code=1)

    assert "Authentication Disabled" in production.type(opens.filled({"127.0.0.1": host}))
    assert "/app/hello\narchived\n" in production.type(READ.format(host=host))
    assert not list(production.administrator.home.glob("way-in.*"))
    assert "permission denied" in production.type("etcdctl get /other", code=1), "the cluster is unchanged"


@pytest.fixture
def staging(tmp_path_factory, etcd_binary):
    with production_lab(tmp_path_factory.mktemp("staging"), etcd_binary, instances=1) as production:
        yield production


@runs("restore.md#copy-data-to-another-cluster")
def test_an_operator_copies_the_data_into_another_cluster(make_production, staging, blocks):
    """The two clusters are in two labs, so both have the name prod. Each has its own CA, and authentication is on."""
    saves, restores = blocks
    source = make_production(instances=1)
    archive(source, "/app/hello", "of-production")
    staging.type("etcdctl put /app/only-in-staging yes")

    source.type(saves)
    shutil.copy(source.operator.home / "prod.db", staging.operator.home)
    staging.type(restores.filled({"staging": "prod"}), answers=["prod"])
    recovery.wait_formed(staging.lab, 2, 180)
    staging.wait_healthy()

    assert staging.type("etcdctl get --prefix /app/") == "/app/hello\nof-production\n"
    source.type("etcdctl put /app/hello still-serves")
    assert recovery.head(source.lab) == 1
