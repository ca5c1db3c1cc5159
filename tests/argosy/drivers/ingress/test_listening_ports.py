"""Which ports of the ingress belong in the URL of a site."""

from __future__ import annotations

import pytest

from argosy.drivers.ingress.port import HaproxyPort
from argosy_core.rules.ingress.address import Address


@pytest.mark.parametrize(
    ("host", "is_local", "ports"),
    [("", False, [81, 444]), ("192.0.2.1", False, [81, 444]), ("127.0.0.1", False, []), ("127.0.0.1", True, [81, 444])],
)
def test_only_a_local_cluster_is_visited_at_a_loopback_address(tmp_path, host, is_local, ports) -> None:
    port = HaproxyPort(tmp_path, Address(host, 81), Address(host, 444), is_local=is_local)
    assert port.listening_ports() == ports
