"""Opens each object and file of a fixture with the agent's own readers. One that is unknown or unreadable fails.

Several readers take an invalid document for a missing one, or ignore a field that they do not know. So a document
counts as opened only if the value that was read, when it is written again, has every stored field with its value.
"""

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, fields
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any

from agent.aws.objects import Objects
from agent.bucket.chunk_store import LAST_NUMBER, S3ChunkStore
from agent.bucket.client import S3Bucket
from agent.bucket.client_store import ClientStore
from agent.bucket.notices import Notices
from agent.bucket.publications import Publications
from agent.bucket.snapshot_store import SnapshotStore
from agent.declared_clients.declarations import declarations_in
from agent.declared_clients.parameters import ClientParameters
from agent.etcd.files.inspection import inspect_files
from agent.host import expiring_copies, history_file, identity_file, version_note
from agent.model.aws.ebs import Owner
from agent.model.bucket.client_record import ClientPlace
from agent.model.bucket.handover import Handover
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.bucket.log_archive import Chunk
from agent.model.bucket.publication import Publication
from agent.model.bucket.recorded_changes import Batch, BatchName
from agent.model.bucket.snapshot import SnapshotName
from agent.model.etcd.members import DataInspection
from agent.model.faults import CallError
from agent.model.known import Unknown
from agent.model.settings.named_cluster import NamedCluster, TaggedCluster
from agent.settings import loading
from agent.tls.authorities import AuthorityStore
from agent.tls.certificates import read_issued
from lab.spec import LabSpec
from tests.stored_data.fixture_files import PARAMETERS, files_in

SKIPPED = "skipped"
"""The value of an object that no reader needs, or that says that nothing is in force."""


@dataclass(frozen=True)
class Stored:
    """One object or file, and the clients that reach it."""

    name: str  # below the site's folder, such as `bucket/hold.json`
    site: Path
    content: bytes
    objects: Objects
    parts: tuple[str, ...]  # the groups of its kind's pattern

    @property
    def key(self) -> str:
        return self.name.removeprefix("bucket/")

    @property
    def path(self) -> Path:
        return self.site / self.name

    @property
    def bucket(self) -> S3Bucket:
        return S3Bucket(self.objects)

    @property
    def generation(self) -> Any:
        return int(self.parts[0])

    @property
    def document(self) -> Any:
        return json.loads(self.content)

    @property
    def snapshot(self) -> SnapshotName:
        name = SnapshotName.parse(self.parts[0])
        assert name is not None
        return name

    def has(self, key: str) -> bool:
        return (self.site / "bucket" / key).exists()


@dataclass(frozen=True)
class Opened:
    """What a reader has made of one object or file."""

    kind: str
    name: str
    content: bytes
    value: Any


# ---- comparing a value with its document -----------------------------------------------------------------------------


def whole(stored: Stored, value: Any) -> Any:
    """Return the value, after checking that it has all that the document has."""
    assert value is not None, "the reader finds nothing"
    assert not isinstance(value, Unknown), value
    assert_contains(json.loads(value.to_json()), stored.document)
    return value


def assert_contains(read: Any, stored: Any) -> None:
    leaves = dict(_leaves(read))
    lost = {place: value for place, value in _leaves(stored) if leaves.get(place) != value}
    assert not lost, f"the reader loses or changes {lost}"


def _leaves(value: Any, place: str = "") -> Iterator[tuple[str, Any]]:
    if isinstance(value, dict | list):
        for key, inner in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _leaves(inner, f"{place}/{key}")
    else:
        yield place, value


def _only(found: list[Any]) -> Any:
    assert len(found) == 1, f"the reader finds it {len(found)} times"
    return found[0]


# ---- generations/ ----------------------------------------------------------------------------------------------------


IN_ANOTHER_FORM = {("adopted", "members"), ("operator", "reports")}
"""The causes whose evidence has a key of a proof of loss, but with another meaning, as in today's records."""


def record(stored: Stored) -> Any:
    if not stored.content:  # the recipe has emptied it, so that `recover --records` files another in its place
        assert stored.bucket.generations()[0].generation == stored.generation
        return SKIPPED
    found = whole(stored, _only([*stored.bucket.records([stored.generation])]))
    assert (found.move is not None) == (found.cause.kind == "moved")

    # The evidence is kept as it is stored, and a fact that cannot be read from it is None.
    evidence = stored.document["cause"]["evidence"]
    places = [f"{place}/" for place, value in _leaves(evidence) if value is not None]
    for fact in fields(found.provenance):
        is_stored = any(place.startswith(f"/{'/'.join(fact.metadata['path'])}/") for place in places)
        if is_stored and (found.cause.kind, fact.name) not in IN_ANOTHER_FORM:
            assert getattr(found.provenance, fact.name) is not None, f"the evidence {fact.name} is not read"
    if found.is_adopted:
        assert len(found.adopted_members) == len(evidence["members"])
    return found


def claim(stored: Stored) -> Any:
    found = stored.bucket.claim(stored.generation, stored.parts[1])
    assert found is not None
    assert found.nonce == stored.document["nonce"].removesuffix(".raised")
    return found


def exclusion(stored: Stored) -> Any:
    found = stored.bucket.exclusions(stored.generation)
    return whole(stored, _only([each for each in found if each.key == stored.parts[1]]))


def marker(stored: Stored) -> Any:
    """A marker is no valid exclusion. Unless the reader skips it, it blocks each recovery of its generation."""
    stored.bucket.exclusions(stored.generation)
    return SKIPPED


def volume_entry(stored: Stored) -> Any:
    entry = whole(stored, VolumeEntry.from_json(stored.content.decode()))
    assert _only([last for last in stored.bucket.volumes() if last.volume == entry.volume]).number >= entry.number
    return entry


def handover(stored: Stored) -> Any:
    entry = whole(stored, Handover.from_json(stored.content.decode()))
    assert stored.bucket.handover().number >= entry.number
    return entry


def published_settings(stored: Stored) -> Any:
    """`--cluster` must take these settings as they are."""
    publication = whole(stored, Publication.from_json(stored.content.decode()))
    assert Publications(stored.objects).newest() is not None
    tagged = TaggedCluster(Owner.of(LabSpec.cluster, LabSpec.bucket, LabSpec.prefix))
    settings = loading.load(stored.site / "empty.toml", named=NamedCluster(tagged, publication))
    assert settings.snapshots.keep_newest == publication.values["snapshots.keep_newest"]
    return publication


# ---- assembly/, and the objects at the top ---------------------------------------------------------------------------


def report(stored: Stored) -> Any:
    reports = (filed.report for filed in stored.bucket.reports(stored.generation))
    return whole(stored, _only([each for each in reports if each.instance == stored.parts[1]]))


def notice(stored: Stored) -> Any:
    found = [each for each in Notices(stored.objects).in_force() if each.instance == stored.parts[0]]
    if "instance" not in stored.document:  # a withdrawal
        assert not found
        return SKIPPED
    return whole(stored, _only(found))


def revival(stored: Stored) -> Any:
    found = stored.bucket.revivals(stored.generation)
    return whole(stored, _only([each for each in found if each.instance == stored.parts[1]]))


def recorded_changes(stored: Stored) -> Any:
    # `RecordedChanges` would leave out an object that is dated after today.
    name = BatchName.in_key(stored.key)
    assert name is not None
    return whole(stored, Batch.from_json(name, stored.content.decode()))


def restart_request(stored: Stored) -> Any:
    found = stored.bucket.restart_request()
    if stored.document["process"] is None:
        assert found is None
        return SKIPPED
    return whole(stored, found)


def hold(stored: Stored) -> Any:
    found, document = stored.bucket.stored_hold(), stored.document
    assert found.completed == document.get("completed", "")
    if not document["held"]:
        assert found.hold is None
        return SKIPPED

    # `decided` is a record as text, in which today's writer may have more fields.
    read = json.loads(found.to_json())
    assert_contains(json.loads(read.pop("decided", "{}")), json.loads(document.pop("decided", "{}")))
    assert_contains(read, document)
    return found


def client_record(stored: Stored) -> Any:
    return whole(stored, ClientStore(stored.objects).records().get(ClientPlace(*stored.parts)))


def declared_clients(stored: Stored) -> Any:
    found = stored.objects.read(stored.key, declarations_in)
    assert [client.name for client in found] == sorted(stored.document["clients"])
    return found


# ---- backups ---------------------------------------------------------------------------------------------------------


def _listed(stored: Stored) -> Any:
    return _only([each for each in stored.bucket.snapshots() if each.name == stored.snapshot])


def snapshot_data(stored: Stored) -> Any:
    is_bad = stored.has(stored.snapshot.bad_key)
    assert _listed(stored).sound == (not is_bad)
    if is_bad and not stored.has(stored.snapshot.undone_key):  # the recipe has overwritten it
        return SKIPPED
    inspection = SnapshotStore(stored.objects).inspect(stored.bucket.manifest(stored.snapshot))
    assert not isinstance(inspection.users, Unknown), inspection.users  # Unknown: the database was not read
    return inspection


def bad_mark(stored: Stored) -> Any:
    assert _listed(stored).bad
    assert stored.bucket.why_bad(stored.snapshot) == stored.document["why"]
    return _listed(stored)


def undone_mark(stored: Stored) -> Any:
    assert _listed(stored).undone
    return _listed(stored)


def restore_test(stored: Stored) -> Any:
    results = stored.bucket.restore_tests(most=100)
    assert not [each for each in results if isinstance(each, Unknown)]
    return whole(stored, _only([each for each in results if each.key == stored.key]))


def chunk(stored: Stored) -> Any:
    store, number = S3ChunkStore(stored.objects), LAST_NUMBER - int(stored.parts[1])
    assert number in [listed.number for listed in store.listed(stored.generation)]
    (found,) = store.chunks(stored.generation, range(number, number + 1))
    assert isinstance(found, Chunk), found
    return found.header


# ---- the data root, and the certificates -----------------------------------------------------------------------------


def identity(stored: Stored) -> Any:
    found = identity_file.read(stored.path)
    assert found is not None
    assert_contains(json.loads(identity_file.to_json(found)), stored.document)
    return found


def etcd_data(stored: Stored) -> Any:
    """Inspect a data directory, for which its database stands."""
    data = stored.path.parents[2]
    found = inspect_files(data)
    assert isinstance(found, DataInspection), found
    assert found.member_id == int(json.loads(data.with_name("identity.json").read_text())["member_id"], 16)
    return found


def history(stored: Stored) -> Any:
    changes = history_file.read(stored.path.parent)
    assert not isinstance(changes, Unknown), changes
    assert_contains({"changes": [change.to_document() for change in changes]}, stored.document)
    return changes


def etcd_version(stored: Stored) -> Any:
    found = version_note.read(stored.path.parent)
    assert found == stored.content.decode().strip()
    return found


def expiry_note(stored: Stored) -> Any:
    found = _only([copy for copy in expiring_copies.read(stored.site / "disk") if copy.name == stored.parts[0]])
    assert (found.volume, found.revision) == (stored.document["volume"], stored.document["revision"])
    return found


def certificate_set(stored: Stored) -> Any:
    """Read a set through a link of its own, because the stored link may lead to the recipe's folder."""
    root = stored.site / "linked" / stored.parts[0]
    (root / "tls").mkdir(parents=True)
    (root / "tls" / "current").symlink_to(stored.path.parent)
    found = read_issued(root)
    assert found is not None
    assert (found.instance, found.expires_at.isoformat()) == (
        stored.document["instance"],
        stored.document["expires_at"],
    )
    return found


def authority(stored: Stored) -> Any:
    path = PARAMETERS["parameters"]
    store = AuthorityStore(stored.objects.aws, path, "", stored.document["cluster"], partial(datetime.now, UTC))
    keys = store.keys(store.authorities().trusted)[int(stored.parts[0])]
    assert keys.clients.certificate == stored.document["clients"]["certificate"]
    return keys


def client_files(stored: Stored) -> Any:
    found = ClientParameters(stored.objects.aws, PARAMETERS["client-files"], "").published()[stored.parts[0]]
    assert found is not None
    assert (found.user, found.password) == (stored.document["user"], stored.document.get("password"))
    return found


def skip(_stored: Stored) -> Any:
    return SKIPPED


# ---- all kinds -------------------------------------------------------------------------------------------------------

GENERATION = r"bucket/generations/(\d{6})"
SNAPSHOT = r"bucket/(snapshots/\d{6}/\d{20}-\w+)"
INSTANCE = r"(i-\w+)"
COPY = r"disk/quarantine/[^/]+"

KINDS: dict[str, tuple[str, Callable[[Stored], Any]]] = {
    "record": (rf"{GENERATION}\.json", record),
    "claim": (rf"{GENERATION}/claims/{INSTANCE}\.json", claim),
    "formed": (rf"{GENERATION}/formed\.json", lambda s: whole(s, s.bucket.formed(s.generation))),
    "location": (rf"{GENERATION}/location\.json", lambda s: whole(s, s.bucket.location(s.generation))),
    "settlement": (rf"{GENERATION}/old-site\.json", lambda s: whole(s, s.bucket.settlement(s.generation))),
    "exclusion": (rf"{GENERATION}/excluded/(i-[\w-]+\.json)", exclusion),
    "marker of kept volumes": (rf"{GENERATION}/excluded/kept-volumes-need-a-newer-agent\.json", marker),
    "marker of a handover": (rf"{GENERATION}/excluded/handovers-need-a-newer-agent\.json", marker),
    "marker of a move": (rf"{GENERATION}/excluded/moves-need-a-newer-agent\.json", marker),
    "volume entry": (r"bucket/generations/volumes/vol-\w+/\d{6}\.json", volume_entry),
    "handover": (r"bucket/generations/handover/\d{6}\.json", handover),
    "published settings": (r"bucket/generations/settings/\d{6}\.json", published_settings),
    "foreign report": (rf"bucket/assembly/(000000)/{INSTANCE}\.json", report),
    "report": (rf"bucket/assembly/(?!000000)(\d{{6}})/{INSTANCE}\.json", report),
    "notice": (rf"bucket/assembly/notices/{INSTANCE}\.json", notice),
    "revival": (rf"bucket/assembly/revivals/(\d{{6}})/{INSTANCE}\.json", revival),
    "an agent's changes": (r"bucket/assembly/recorded/\d+\.i-\w+\.\w+\.json", recorded_changes),
    "a command's changes": (r"bucket/assembly/recorded/\d+\.command\.\w+\.json", recorded_changes),
    "restart request": (r"bucket/assembly/restart\.json", restart_request),
    "hold": (r"bucket/hold\.json", hold),
    "client record": (r"bucket/clients/([^/]+)/([^/]+)\.json", client_record),
    "declared clients": (r"bucket/declared-clients\.json", declared_clients),
    "probe": (r"bucket/probe\.json", skip),  # only its existence counts
    "manifest": (rf"{SNAPSHOT}\.json", lambda s: whole(s, s.bucket.manifest(s.snapshot))),
    "snapshot": (rf"{SNAPSHOT}\.db\.zst", snapshot_data),
    "bad mark": (rf"{SNAPSHOT}\.bad", bad_mark),
    "undone mark": (rf"{SNAPSHOT}\.undone", undone_mark),
    "restore test": (r"bucket/drills/\d{6}/[\w-]+\.json", restore_test),
    "chunk": (r"bucket/log/(\d{6})/(\d{12})\.zst", chunk),
    "identity": (r"disk/identity\.json", identity),
    "etcd's data": (r"disk/data/member/snap/db", etcd_data),
    "etcd's other files": (rf"(?:disk|{COPY})/data/member/(?:wal/.+|snap/.+\.snap(?:\.db)?)", skip),  # see `etcd_data`
    "quarantined identity": (rf"{COPY}/identity\.json", identity),
    "quarantined data": (rf"{COPY}/data/member/snap/db", etcd_data),
    "expiry note": (r"disk/quarantine/([^/]+)/may-expire\.json", expiry_note),
    "history": (r"disk/history\.json", history),
    "sign of life": (r"disk/sign-of-life\.json", lambda s: whole(s, history_file.read_sign(s.path.parent))),
    "etcd's version": (r"disk/etcd-version", etcd_version),
    "lock": (r"disk/etcd\.lock", skip),  # it means something only while an etcd holds it
    "certificates on the data volume": (r"disk/tls/([^/]+)/about\.json", certificate_set),
    "certificates on the root volume": (r"state/([^/]+)/about\.json", certificate_set),
    "PEM file": (r"(?:disk/tls|state)/[^/]+/[\w-]+\.(?:crt|key)", skip),  # etcd reads these
    "link to the certificates": (r"disk/tls/current", skip),
    "CA": (r"parameters/(\d{6})/authority", authority),
    "client's files": (r"client-files/([^/]+)", client_files),
}
"""For each kind, the pattern of its names in a site's folder, and its reader."""


def open_site(site: Path, objects: Objects) -> list[Opened]:
    """Upload a site's objects, and open each object and file. `objects` leads to an empty prefix of the emulated S3."""
    files = files_in(site)
    (site / "empty.toml").touch()
    for key, path in files_in(site / "bucket").items():
        objects.put_bytes(key, path.read_bytes(), "application/octet-stream", once=True)

    opened = []
    for name, path in files.items():
        if name.startswith("earlier/"):
            name = f"bucket/{name.split('/', 2)[2]}"  # noqa: PLW2901
        # etcd's own files are large, and their reader takes their folder.
        content = b"" if path.is_symlink() or "/member/" in name else path.read_bytes()
        # An earlier state takes the place of the last one. A notice and a restart request lapse within a minute.
        if name.startswith(("bucket/assembly/", "bucket/hold.json")):
            objects.put_bytes(name.removeprefix("bucket/"), content, "application/json", once=False)
        opened.append(_open(name, site, content, objects))
    return opened


def _open(name: str, site: Path, content: bytes, objects: Objects) -> Opened:
    matches = {kind: match for kind, (pattern, _) in KINDS.items() if (match := re.fullmatch(pattern, name))}
    assert len(matches) == 1, f"{name} must be of one kind, but is of {[*matches]}: see KINDS"
    ((kind, match),) = matches.items()

    _, read = KINDS[kind]
    try:
        return Opened(kind, name, content, read(Stored(name, site, content, objects, match.groups())))
    except (AssertionError, CallError, ValueError) as error:
        raise AssertionError(f"{name} does not open: {error}") from error
