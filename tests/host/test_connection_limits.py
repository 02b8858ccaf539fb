"""The limits that a new connection can meet, as /proc shows them."""

from agent.host.connection_limits import read_limits
from agent.model.etcd.new_client import Limits, Usage


def test_what_cannot_be_read_is_unknown_and_hides_nothing_else(tmp_path) -> None:
    assert read_limits(7, tmp_path) == Limits()
    table = tmp_path / "sys/net/netfilter"
    table.mkdir(parents=True)
    (table / "nf_conntrack_count").write_text("9\n")
    (table / "nf_conntrack_max").write_text("10\n")
    assert read_limits(7, tmp_path) == Limits(None, Usage(9, 10))
    (table / "nf_conntrack_max").write_text("0\n")
    assert read_limits(7, tmp_path) == Limits(), "0 means no limit"
