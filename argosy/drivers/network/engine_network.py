"""The engine's networks for the containers of the private network: one for each subnet, because none can grow.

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

from argosy_core.rules.network.plan import VXLAN_INTERFACE, Plan
from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.network.ranges import bridge_address, probe_address
from argosy_core.rules.network.records import BRIDGES, ENGINE_NETWORK, ENGINE_NETWORKS
from kernel.util.unix_http import UnixConnection

from ..containers.engine.client import QUERY_S_MAX, EngineUnavailable

#: Marks the network as Argosy's; its value is the subnet.
LABEL = "argosy.network"
_PATHS = {name: f"/networks/{name}" for name in ENGINE_NETWORKS}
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
        names = {ENGINE_NETWORK, *self._listed()}
        return sum(len((self._inspect(name) or {}).get("Containers") or ()) for name in names)

    def ensure(self, plan: Plan, underlay: str, mtu: int) -> bool:
        """Create the networks, or replace those with other subnets; returns whether anything had to change."""
        trusted = f"{self._tunnels}:{underlay}"
        listed = self._listed()
        wanted = dict(zip(ENGINE_NETWORKS, plan.subnets, strict=False))
        # All deletions come first, because a subnet may pass from one network to another.
        stale = [name for name in listed if listed[name] != (wanted.get(name), trusted)]
        deleted = [name for name in stale if self._delete_unused(name, wanted.get(name, ""))]
        missing = [name for name in wanted if name in deleted or (name not in listed and self._inspect(name) is None)]
        for name in missing:
            self._create(name, wanted[name], trusted, mtu)
        return bool(deleted or missing)

    def _delete_unused(self, name: str, subnet: str) -> bool:
        """Return whether a network is gone.  One that has containers stays, and must have the wanted ``subnet``."""
        found = self._inspect(name)
        if found is None or not found.get("Containers"):
            self._request("DELETE", _PATHS[name])
            return True
        if found["Labels"][LABEL] != subnet:
            raise NetworkError(
                f"containers still have addresses of the subnet {found['Labels'][LABEL]}; "
                f"stop those that 'docker network inspect {name}' lists"
            )
        return False

    def _create(self, name: str, subnet: str, trusted: str, mtu: int) -> None:
        addresses = {
            "Subnet": subnet,
            "Gateway": bridge_address(subnet),
            "AuxiliaryAddresses": {"probe": probe_address(subnet)},
        }
        options = {
            "com.docker.network.bridge.name": BRIDGES[ENGINE_NETWORKS.index(name)],
            "com.docker.network.bridge.enable_ip_masquerade": "false",  # it would hide the senders in the tunnel
            _TRUSTED: trusted,
            "com.docker.network.driver.mtu": str(mtu),
        }
        body = {"Name": name, "Driver": "bridge", "CheckDuplicate": True, "Labels": {LABEL: subnet}}
        self._request("POST", "/networks/create", body | {"IPAM": {"Config": [addresses]}, "Options": options})

    def major_version(self) -> int:
        """Return the first number of the engine's version, or 0 if it has none."""
        number = str(self._request("GET", "/version").get("Version", "")).partition(".")[0]
        return int(number) if number.isdigit() else 0

    def delete(self) -> None:
        """Delete the networks that exist."""
        for name in self._listed():
            self._request("DELETE", _PATHS[name])

    def _listed(self) -> dict[str, tuple[str, str]]:
        """Return each network's subnet and trusted interfaces. Unlike an inspection, a listing reads no containers."""
        listed = (one for one in self._request("GET", _LISTING) if one["Name"] in ENGINE_NETWORKS)
        return {one["Name"]: (one["Labels"][LABEL], one["Options"].get(_TRUSTED, "")) for one in listed}

    def _inspect(self, name: str) -> dict[str, Any] | None:
        found: dict[str, Any] | None = self._request("GET", _PATHS[name])
        if found is not None and LABEL not in (found.get("Labels") or {}):
            raise NetworkError(f"the engine's network {name} is not Argosy's; run: docker network rm {name}")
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
        except OSError, HTTPException, ValueError:
            raise EngineUnavailable(f"the engine at {self._url} does not answer") from None
        finally:
            connection.close()
        if response.status == HTTPStatus.NOT_FOUND and path in _PATHS.values():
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
