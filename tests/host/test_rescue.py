"""The copy that a rescue begins with. `tasks/test_rescue.py` has whole rescues."""

import os
from dataclasses import replace

import pytest

from agent.etcd.files import bolt
from agent.etcd.files.btree_writer import first_pages
from agent.etcd.files.empty_database import PAGE_SIZE, ROOT, empty_database
from agent.etcd.files.rescuable import Database
from agent.host.rescue import _copy
from agent.model.faults import Refused, Unavailable


@pytest.fixture
def database(tmp_path) -> Database:
    (tmp_path / "db").write_bytes(empty_database())
    return Database(tmp_path / "db", bolt.NOTHING)


def test_without_room_for_one_copy_nothing_is_copied(database, tmp_path) -> None:
    with database.path.open("r+b") as file:
        file.write(first_pages(PAGE_SIZE, ROOT, (10 << 40) // PAGE_SIZE))
    os.truncate(database.path, 10 << 40)  # a hole
    with pytest.raises(Refused, match=r" are free on .* takes 10 TiB"):
        _copy(database, tmp_path / "copy")
    assert (tmp_path / "copy").stat().st_size == 0


def test_a_database_that_has_gone_on_since_it_was_read_is_not_used(database, tmp_path) -> None:
    """Its entries would be applied twice."""
    as_read = replace(database, contents=replace(bolt.NOTHING, consistent_index=7))
    with pytest.raises(Unavailable, match="changed while it was read"):
        _copy(as_read, tmp_path / "copy")
