"""What any release has stored still opens whole. No code of those releases runs here: the fixtures are their output.

The fixtures age, so nothing here may depend on today's date. contributing/releasing.md says how to make the next ones.
"""

import base64
import importlib
import inspect
import json
import pkgutil
import shutil
from collections.abc import Callable
from dataclasses import replace
from functools import cache
from pathlib import Path
from uuid import uuid4

import pytest

import agent.model
from agent.aws.objects import Objects
from agent.aws.session import Aws
from agent.model.bucket.snapshot import SUFFIXES, Origin
from agent.model.hold import Hold
from lab.client import Lab
from lab.etcd import members
from lab.spec import LabSpec
from tests.kit.aws.moto_server import PATIENT, REAL, REGION, Gateway, client
from tests.kit.etcd import versions
from tests.kit.lab import recovery
from tests.kit.lab.harness import ready, running_lab, wait_until
from tests.kit.lab.kept_volumes import no_launches
from tests.kit.lab.namespace import network_of_its_own
from tests.kit.lab.two_sites import COPY_BUCKET, NEW_BUCKET
from tests.kit.releases import RELEASES, Release
from tests.stored_data.fixture_files import PARAMETERS, Expected, files_in, scenes_of, unpack
from tests.stored_data.readers import KINDS, SKIPPED, Opened, open_site

pytestmark = pytest.mark.tier("push")

each_of_the_releases = pytest.mark.parametrize("release", RELEASES, ids=lambda release: release.name)

WITHIN_S = 120.0

NOT_YET_RELEASED: set[type] = set()
"""The documents that only this checkout writes. Empty it once the next release has its fixtures."""

OpenAll = Callable[[Release], list[Opened]]


@pytest.fixture(scope="module")
def open_all(gateway: Gateway, tmp_path_factory: pytest.TempPathFactory) -> OpenAll:
    """Opens each object and file of a release's fixtures, once for all tests."""
    aws = Aws(REGION, PATIENT, PATIENT)

    @cache
    def opened_of(release: Release) -> list[Opened]:
        folder = tmp_path_factory.mktemp(release.name)
        sites = [site for scene in scenes_of(release) for site in unpack(release, scene, folder / scene).glob("*site")]
        assert sites, f"there are no fixtures: run `make stored-data RELEASE={release.name}`"
        opened = []
        for site in sites:
            for kind, below in PARAMETERS.items():
                for name, path in files_in(site / kind).items():
                    parameter = {"Name": f"{below}/{name}", "Value": path.read_text(), "Type": "SecureString"}
                    client("ssm").put_parameter(**parameter, Overwrite=True)
            opened += open_site(site, Objects(aws, REAL, uuid4().hex, LabSpec.cluster))
        return opened

    return opened_of


# ---- the readers -----------------------------------------------------------------------------------------------------


@each_of_the_releases
def test_each_object_and_file_of_a_release_opens(open_all: OpenAll, release: Release) -> None:
    opened = open_all(release)
    assert {"record", "snapshot", "identity", "etcd's data", "CA"} <= {each.kind for each in opened}

    # The recipe must have run the release's own code. That of 0.2.0 calls itself 0.1.0.
    writers = {each.value.agent for each in opened if each.kind == "manifest"}
    assert writers == {"0.1.0" if release.name == "0.2.0" else release.name}


@pytest.mark.parametrize("release", RELEASES[2:], ids=lambda release: release.name)  # 0.3.0 brought the second site
def test_the_fence_and_the_settlement_of_a_release_open(open_all: OpenAll, release: Release) -> None:
    opened = [each for each in open_all(release) if each.value is not SKIPPED]
    records = [each.value for each in opened if each.kind == "record"]

    (fence,) = (record for record in records if record.move is not None)
    assert fence.move.to == f"s3://{NEW_BUCKET}/{LabSpec.prefix}/{LabSpec.cluster}"
    (restored,) = (record for record in records if record.old_site is not None)
    assert restored.old_site.copy == f"s3://{COPY_BUCKET}/{LabSpec.prefix}/{LabSpec.cluster}"
    (settlement,) = (each.value for each in opened if each.kind == "settlement")
    assert not settlement.is_exclusion


def test_the_fixtures_hold_each_kind_that_the_agent_knows(open_all: OpenAll) -> None:
    opened = [each for release in RELEASES for each in open_all(release)]
    assert {each.kind for each in opened} == set(KINDS)

    # These come from the agent's code, so that a kind which is missing in KINDS is noticed too.
    classes = {type(each.value) for each in opened} | {Hold}  # a `StoredHold` contains that
    assert stored_documents() - classes == NOT_YET_RELEASED
    assert all(any(each.name.endswith(suffix) for each in opened if "snapshots/" in each.name) for suffix in SUFFIXES)

    def values(kind: str) -> list:
        return [each.value for each in opened if each.kind == kind and each.value is not SKIPPED]

    manifests, records = values("manifest"), values("record")
    assert {manifest.origin for manifest in manifests} == set(Origin)
    for how in ("rescued", "replayed", "imported"):
        assert any(getattr(manifest, how) for manifest in manifests), f"no snapshot was {how}"
    assert {manifest.replayed.is_on_start for manifest in manifests if manifest.replayed} == {True, False}
    causes = {record.cause.kind for record in records}
    assert causes == {"first", "adopted", "quorum-lost", "operator", "rewritten", "moved"}
    assert any(record.filed_as for record in records)
    assert any(entry.retired for entry in values("volume entry"))
    assert {notice.lacks_certificate for notice in values("notice")} == {True, False}
    assert {files.password is None for files in values("client's files")} == {True, False}
    assert any(hold.decided for hold in values("hold"))
    assert {b'.raised"' in each.content for each in opened if each.kind == "claim"} == {True, False}


def stored_documents() -> set[type]:
    """Return the classes of the agent's model that write themselves as a document."""
    names = (module.name for module in pkgutil.walk_packages(agent.model.__path__, "agent.model."))
    classes = {each for name in names for _, each in inspect.getmembers(importlib.import_module(name), inspect.isclass)}
    return {each for each in classes if each.__module__.startswith("agent.model.") and hasattr(each, "to_json")}


# ---- the real agent, on real etcd ------------------------------------------------------------------------------------


@pytest.mark.lab
@pytest.mark.root
@each_of_the_releases
def test_the_member_of_a_release_restarts_and_its_bucket_recovers_it(release: Release, tmp_path: Path) -> None:
    fixture = unpack(release, "life", tmp_path / "fixture")
    expected, site = Expected.read(fixture), fixture / "site"
    generation = json.loads((site / "disk" / "identity.json").read_text())["generation"]

    # The instance has the stored ID, so that EC2 can prove its end. Its address may be another than the stored one.
    settings = {**recovery.UNDER_LOAD, "timing": {**recovery.TIMING_UNDER_LOAD, "address_grace": "1s"}}
    spec = LabSpec(instances=0, first_ids=(expected.instance,), settings=settings, pace=recovery.PACE)
    spec = replace(spec, etcd=str(versions.of_line(release.etcd_line).etcd))

    # The agent asks the stored addresses of former members. Outside a namespace, they may be those of another lab.
    with network_of_its_own(), running_lab(spec, tmp_path / "lab") as lab:
        fill_bucket(lab, site / "bucket")
        (lab.folder / "machines" / expected.instance).mkdir(parents=True)
        shutil.move(site / "disk", lab.folder / "machines" / expected.instance)
        lab.scale(1)
        assert served_keys(lab) == expected.keys
        assert recovery.head(lab) == generation, "the member was not restarted, but recovered"

        # The agent may have made backups of its own by now. The recovery must have only those of the release.
        with no_launches(lab):
            lab.terminate(expected.instance)
            wait_until(lambda: not lab.instance(expected.instance).powered, WITHIN_S, "the end of the instance")
            fill_bucket(lab, site / "bucket")
        assert served_keys(lab) == expected.backed_up
        assert recovery.head(lab) == generation + 1

        # If the release has a log archive, its last writes are in no snapshot.
        source = recovery.document(lab, recovery.record_key(generation + 1))["seed"]["manifest"]
        assert ("replayed" in recovery.document(lab, source)) == (site / "bucket" / "log").exists()


def fill_bucket(lab: Lab, folder: Path) -> None:
    """Leave exactly the objects of this folder below the cluster's prefix."""
    s3, (bucket, prefix), stored = lab.aws("s3"), recovery.root(lab), files_in(folder)
    for key in set(recovery.keys(lab)) - set(stored):
        s3.delete_object(Bucket=bucket, Key=prefix + key)
    for key, path in stored.items():
        s3.put_object(Bucket=bucket, Key=prefix + key, Body=path.read_bytes())


def served_keys(lab: Lab) -> dict[str, str]:
    """Wait until the only instance's agent is ready, and return all keys of its etcd."""
    (instance,) = wait_until(lambda: [*filter(ready, lab.instances())], WITHIN_S, "a member that serves", every_s=0.25)
    answer = members.ask(instance.address, "/v3/kv/range", {"key": "AA==", "range_end": "AA=="}, WITHIN_S)
    assert answer is not None
    pairs = ((base64.b64decode(pair["key"]), base64.b64decode(pair["value"])) for pair in answer.get("kvs", ()))
    return {key.decode(): value.decode() for key, value in pairs}
