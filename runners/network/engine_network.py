"""The engine's network for the containers of the private network.

It is checked every few seconds, also on machines without containers, so the Docker library is not loaded.  It blocks.
"""

from __future__ import annotations

import json
import os
import socket
import struct
from http import HTTPStatus
from http.client import HTTPException
from typing import Any
from urllib.parse import urlencode

from fleet.network.plan import VXLAN_INTERFACE, Plan
from fleet.network.port import NetworkError
from fleet.network.ranges import probe_address
from fleet.network.records import BRIDGE, ENGINE_NETWORK
from kernel.unix_http import UnixConnection

from ..containers.engine import QUERY_S_MAX, EngineUnavailable

#: Marks the network as Argosy's; its value is the subnet.
LABEL = "argosy.network"
_PATH = f"/networks/{ENGINE_NETWORK}"
_LISTING = "/networks?" + urlencode({"filters": json.dumps({"name": [ENGINE_NETWORK], "label": [LABEL]})})
#: Since Docker 28, packets for containers are dropped unless they arrive on one of the interfaces in this option.
_TRUSTED = "com.docker.network.bridge.trusted_host_interfaces"
_UCRED = struct.Struct("3i")


class EngineNetwork:
    """Methods raise ``EngineUnavailable`` if no engine answers, and ``NetworkError`` if it cannot have the network."""

    def __init__(self, engine_url: str, wireguard: str) -> None:
        """``wireguard``: the name of that interface."""
        self._url = engine_url
        self._tunnels = f"{wireguard}:{VXLAN_INTERFACE}"

    def containers(self) -> int:
        """How many containers are attached."""
        found = self._inspect()
        return len(found.get("Containers") or ()) if found is not None else 0

    def ensure(self, plan: Plan, underlay: str, mtu: int) -> bool:
        """Create the network, or replace one with another subnet; returns whether anything had to change."""
        trusted = f"{self._tunnels}:{underlay}"
        if self._is_listed(plan.subnet, trusted):
            return False
        found = self._inspect()
        if found is not None:
            is_current = found["Options"].get(_TRUSTED) == trusted
            if found["Labels"][LABEL] == plan.subnet and (is_current or found.get("Containers")):
                return False
            if found.get("Containers"):
                raise NetworkError(
                    f"containers still have addresses of the subnet {found['Labels'][LABEL]}; "
                    f"stop those that 'docker network inspect {ENGINE_NETWORK}' lists"
                )
            self._request("DELETE", _PATH)
        addresses = {
            "Subnet": plan.subnet,
            "Gateway": plan.bridge_address,
            "AuxiliaryAddresses": {"probe": probe_address(plan.subnet)},
        }
        options = {
            "com.docker.network.bridge.name": BRIDGE,
            "com.docker.network.bridge.enable_ip_masquerade": "false",  # it would hide the senders in the tunnel
            _TRUSTED: trusted,
            "com.docker.network.driver.mtu": str(mtu),
        }
        body = {"Name": ENGINE_NETWORK, "Driver": "bridge", "CheckDuplicate": True, "Labels": {LABEL: plan.subnet}}
        self._request("POST", "/networks/create", body | {"IPAM": {"Config": [addresses]}, "Options": options})
        return True

    def major_version(self) -> int:
        """Return the first number of the engine's version, or 0 if it has none."""
        number = str(self._request("GET", "/version").get("Version", "")).partition(".")[0]
        return int(number) if number.isdigit() else 0

    def delete(self) -> None:
        """Delete the network if it exists."""
        if self._inspect() is not None:
            self._request("DELETE", _PATH)

    def _is_listed(self, subnet: str, trusted: str) -> bool:
        """Return whether the network is in order. Unlike an inspection, a listing does not read all its containers."""
        listed = (one for one in self._request("GET", _LISTING) if one["Name"] == ENGINE_NETWORK)
        return [(one["Labels"][LABEL], one["Options"].get(_TRUSTED)) for one in listed] == [(subnet, trusted)]

    def _inspect(self) -> dict[str, Any] | None:
        found: dict[str, Any] | None = self._request("GET", _PATH)
        if found is not None and LABEL not in (found.get("Labels") or {}):
            raise NetworkError(
                f"the engine's network {ENGINE_NETWORK} is not Argosy's; run: docker network rm {ENGINE_NETWORK}"
            )
        return found

    def _request(self, method: str, path: str, body: object = None) -> Any:
        """The decoded answer; None if the network does not exist."""
        if not self._url.startswith("unix://"):
            raise NetworkError(f"the private network needs an engine at a unix:// address, not {self._url}")
        connection = UnixConnection(self._url.removeprefix("unix://"), QUERY_S_MAX)
        try:
            connection.connect()
            if not _shares_network(connection.sock):
                raise NetworkError(f"the engine at {self._url} is not in this host's network and process namespaces")
            data = json.dumps(body) if body is not None else None
            connection.request(method, path, data, {"Content-Type": "application/json"})
            response = connection.getresponse()
            answer = json.loads(response.read() or b"{}")
        except (OSError, HTTPException, ValueError):
            raise EngineUnavailable(f"the engine at {self._url} does not answer") from None
        finally:
            connection.close()
        if response.status == HTTPStatus.NOT_FOUND and path == _PATH:
            return None
        if response.status >= HTTPStatus.BAD_REQUEST:
            raise NetworkError(
                f"the engine refuses the network {ENGINE_NETWORK}: {answer.get('message', response.reason)}"
            )
        return answer


def _shares_network(connection: socket.socket) -> bool:
    """Whether the server of a Unix socket is in this network namespace; its bridge would otherwise be in another."""
    pid = _UCRED.unpack(connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))[0]
    try:
        return os.path.samefile(f"/proc/{pid}/ns/net", "/proc/thread-self/ns/net")
    except OSError:
        return False
