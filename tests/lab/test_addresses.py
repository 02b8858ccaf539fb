"""The blocks of loopback addresses."""

import socket

from lab.addresses import Block, claim_block, group_id_of


def test_a_block_has_one_owner() -> None:
    block, listener = claim_block()
    other, second = claim_block([block.x, 250, 251, 252, 253])
    with listener, second:
        assert block != other
        assert isinstance(listener, socket.socket)


def test_every_address_has_a_group_of_its_own() -> None:
    addresses = [f"127.{x}.{zone}.{host}" for x in (1, 77, 254) for zone in (1, 2, 3) for host in range(11, 251)]
    assert len({group_id_of(address) for address in addresses}) == len(addresses)
    assert Block(77).contains("127.77.3.11")
    assert not Block(77).contains("127.78.3.11")
    assert not Block(77).contains(None)
