"""How the doctor reads a systemd unit with its drop-ins."""

from pathlib import Path

from agent.cli.doctor.units import unit, values


def test_units_are_read_as_systemd_reads_them(tmp_path: Path) -> None:
    ours, vendors = tmp_path / "etc", tmp_path / "usr"
    for each in (ours / "etcd.service.d", ours / "multi-user.target.wants", vendors / "etcd.service.d"):
        each.mkdir(parents=True)
    (vendors / "etcd.service").write_text("[Service]\nRestart=no\nEnvironmentFile=/a\n")
    (vendors / "etcd.service.d/10.conf").write_text("[Service]\nRestart=always\n")
    (ours / "etcd.service.d/10.conf").write_text(
        "[Service]\nEnvironmentFile=\nEnvironmentFile=/b \\\n/c\n# Restart=x\n"
    )
    found = unit("etcd.service", (ours, vendors))
    assert found is not None
    assert (found.path, found.wanted, found.masked) == (vendors / "etcd.service", False, False)
    assert (values(found, "Restart"), values(found, "EnvironmentFile")) == (["no"], ["/b  /c"])

    (ours / "multi-user.target.wants/etcd.service").symlink_to(vendors / "etcd.service")
    enabled = unit("etcd.service", (ours, vendors))
    assert enabled is not None
    assert enabled.wanted
    (ours / "etcd.service").symlink_to("/dev/null")
    masked = unit("etcd.service", (ours, vendors))
    assert masked is not None
    assert masked.masked
    assert unit("other.service", (ours, vendors)) is None
