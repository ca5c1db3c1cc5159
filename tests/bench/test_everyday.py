"""How the long link counts round trips."""

import socket

from bench.traffic.long_link import RoundTrips

SYN, ACK = 0x02, 0x10


def packet(flags: int = ACK, data: bytes = b"") -> bytes:
    ip = b"\x45" + bytes(8) + bytes([socket.IPPROTO_TCP]) + bytes(10)
    tcp = bytes(12) + bytes([0x80, flags]) + bytes(18)  # with options
    return ip + tcp + data


def exchange(counter: RoundTrips, *packets: bytes) -> None:
    """The client sends all packets before the first answer arrives, and the server echoes them."""
    for is_from_client in (True, False):
        for length in [counter.sent(one, is_from_client) for one in packets]:
            counter.delivered(length, is_from_client)


def test_requests_in_sequence_count_singly_and_those_at_the_same_time_once():
    counter = RoundTrips()
    exchange(counter, packet(SYN))
    exchange(counter, packet(data=b"first"))
    exchange(counter, packet(data=b"second"), packet(data=b"third"))
    assert counter.count == 3


def test_acknowledgements_are_no_round_trip():
    counter = RoundTrips()
    exchange(counter, packet())
    assert counter.count == 0
