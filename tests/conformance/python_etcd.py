"""The name, plugin and fixed ports of python-etcd's suite."""

from __future__ import annotations

import socket

from ..waiting import wait_until

SUITE = "etcd.tests.integration.test_simple"
TESTS = 17
#: Waits for its servers, in place of its fixed pauses.
PLUGIN = "etcd_is_ready"
TEST = "test_python_etcd_cannot_tell_us_from_etcd"
#: The suite hard-codes these ports; clusters of other tests avoid them (``port_offset``).
PORTS = (6001, 6002, 6003, 8001, 8002, 8003)


def ports_are_free() -> None:
    """Wait until the suite's ports are free."""

    def free() -> bool:
        for port in PORTS:
            with socket.socket() as probe:
                probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                probe.bind(("127.0.0.1", port))
        return True

    wait_until(f"ports {PORTS}, which the suite insists on, to be free", free)
