"""Ends everything that the host of the Debian package runs on its machine; ``prerm`` runs it.  It deletes no data.

The host stops its units as at a shutdown.  The other steps assume nothing, since it may not have been running.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import docker

from argosy.drivers.ceph.clients.mount_table import mount_table
from argosy.drivers.ceph.clients.place import Place
from argosy.drivers.ceph.clients.volumes import CephVolumes
from argosy.drivers.ceph.lazy import MOUNTS, folder_of_mounts
from argosy.drivers.ceph.servers.config import RUN_DIRECTORY
from argosy.drivers.containers.mounts import anchors
from argosy.drivers.containers.record import MACHINE
from argosy.drivers.network import direct_routing, engine_network, links
from argosy.drivers.network.programs import find_program, run_program
from argosy.drivers.storage.lineage import read_lineage
from argosy.drivers.systemd import paths
from argosy.drivers.units.credentials import Credentials
from argosy.drivers.units.shipped_files import ShippedFiles, root_of
from argosy_core.rules.cluster.user_data import SETTINGS, TUNNEL
from argosy_core.rules.network.records import BRIDGE
from kernel.ports.replicated import StorageError
from transport.local import MACHINE_SOCKET

from .config import JOINED_DATA_DIR, HostConfig, read_file
from .membership import HostError, Membership
from .shutdown import REMOVAL_MARK

_SERVICE = "argosy.service"
#: Ceph's servers, which must outlast the mounts.
_STORAGE_UNITS = "argosy-storage-"
#: Seconds for a request to the engine, which may wait for a database to stop.
_ENGINE_S = 900


class Removal:
    """Each public method is a step, and can be repeated."""

    def __init__(self, folder: Path, engine: str, membership: Membership | None) -> None:
        self._folder = folder
        self._engine = engine
        self._membership = membership

    def stop_host(self) -> None:
        """The host withdraws its units from the traffic, and stops them in order."""
        REMOVAL_MARK.touch()
        try:
            subprocess.run(["systemctl", "stop", _SERVICE], check=True)
        finally:
            REMOVAL_MARK.unlink()

    def stop_units(self) -> None:
        """Those that the host has left."""
        _stop([file.name for file in _unit_files() if not file.name.startswith(_STORAGE_UNITS)])

    def remove_containers(self) -> None:
        """The containers of other hosts and of the operator stay."""
        if self._membership is None or not self._has_engine():
            return
        with closing(docker.APIClient(self._engine, version="auto", timeout=_ENGINE_S)) as engine:

            def remove(container: dict[str, str]) -> None:
                with suppress(docker.errors.NotFound):
                    engine.stop(container)
                    engine.remove_container(container, force=True)

            labels = (f"{label}={self._membership.machine}" for label in (MACHINE, anchors.MACHINE))
            own = [one for label in labels for one in engine.containers(all=True, filters={"label": label})]
            with ThreadPoolExecutor(8) as threads:
                list(threads.map(remove, own))
            _say(f"Docker keeps its images, and the data of volumes in {engine.info()['DockerRootDir']}/volumes")

    def remove_networks(self) -> None:
        """Those of the engine that Argosy has created."""
        if self._membership is None or not self._has_engine():
            return
        with closing(docker.APIClient(self._engine, version="auto", timeout=_ENGINE_S)) as engine:
            cluster = self._membership.cluster
            first = read_lineage(self._folder, cluster).first_cluster(self._membership.machine, cluster)
            for network in engine.networks():
                is_stand_in = network["Name"].startswith(f"argosy-{first[:8]}-")
                if is_stand_in or engine_network.LABEL in (network["Labels"] or {}):
                    engine.remove_network(network["Id"])

    def _has_engine(self) -> bool:
        return not self._engine.startswith("unix://") or os.path.exists(self._engine.removeprefix("unix://"))

    def unmount_volumes(self) -> None:
        """Their last writes need the network, and perhaps this machine's servers."""
        folder = folder_of_mounts(self._folder / "mounts")
        with closing(CephVolumes(folder)) as volumes:
            for record in filter(None, (Place(place).load() for place in sorted(folder.glob("*")))):
                try:
                    volumes.detach(record.volume)
                except StorageError as error:
                    _say(f"{error}; detaching it by force")
                    volumes.detach(record.volume, force=True)

    def end_processes(self) -> None:
        """Ceph's servers, and the children of units."""
        _stop([file.name for file in _unit_files()])
        _systemctl("kill", "--signal=KILL", paths.SLICE)
        _systemctl("stop", paths.SLICE)
        for file in _unit_files():
            file.unlink()

    def end_helpers(self) -> None:
        """Those that outlive a host."""
        _systemctl("kill", "--signal=KILL", _SERVICE)
        _systemctl("reset-failed", _SERVICE)

    def remove_interfaces(self) -> None:
        """The tunnel, the bridge and their routes."""
        if self._membership and find_program("ip"):
            own = (name for name in links.read_links() if name == BRIDGE or name.startswith("argosy-"))
            links.run_batch(f"link delete {name}" for name in own)
            links.set_routes(set(), links.read_routes()[0])

    def remove_firewall_rules(self) -> None:
        """All tables of nftables and chains of iptables that have Argosy's name."""
        if self._membership and find_program("nft"):
            for words in map(str.split, run_program(["nft", "list", "tables"]).splitlines()):
                if words[0] == "table" and words[2].partition("-")[0] == "argosy":
                    run_program(["nft", "delete", *words])
        if self._membership and find_program("iptables"):
            direct_routing.remove()
            rules = [line.split() for line in run_program(["iptables", "--wait", "-S"]).splitlines()]
            own = [words for words in rules if words[-1].startswith("ARGOSY-")]
            for listed, action in (("-A", "-D"), ("-N", "-F"), ("-N", "-X")):
                for words in own:
                    if words[0] == listed:
                        run_program(["iptables", "--wait", action, *words[1:]])

    def delete_runtime_files(self) -> None:
        """Sockets, and the secrets of units."""
        MACHINE_SOCKET.unlink(missing_ok=True)
        if self._membership is None:
            return
        for socket in Path("/run/wireguard").glob("argosy-wg*.sock"):
            socket.unlink(missing_ok=True)
        secrets = (
            Path("/run/argosy-secrets", self._membership.machine),
            Credentials(self._folder).folder("any").parent,
        )
        for folder in (paths.RUN, RUN_DIRECTORY, Path("/run/argosy-network"), *secrets, MOUNTS):
            if mounted := [point for point in mount_table() if Path(point).is_relative_to(folder)]:
                raise HostError(f"{mounted[0]} is still mounted")  # deleting it would delete every copy of a volume
            shutil.rmtree(folder, ignore_errors=True)
        for folder in secrets:
            with suppress(OSError):  # another host uses it
                folder.parent.rmdir()

    def delete_shipped_files(self) -> None:
        """Except those that a container has written."""
        with closing(ShippedFiles(root_of(self._folder), "")) as files:
            files.clear()

    def name_what_stays(self) -> None:
        """For the operator who reads apt's output."""
        if self._membership:
            _say("the state directories of units stay in /var/lib")
            _say("if the cluster goes on without this machine, run there: argosy machine remove NAME")
        if not self._folder.is_relative_to(JOINED_DATA_DIR):
            _say(f"the data directory {self._folder} stays, also after a purge")
        if Path(f"/etc/wireguard/{TUNNEL}.conf").exists():
            _say(f"your own tunnel stays, since ssh may use it: systemctl disable --now wg-quick@{TUNNEL}")


def _unit_files() -> list[Path]:
    return [
        file for file in paths.FILES.iterdir() if file.is_file() and file.read_bytes().startswith(paths.MARK.encode())
    ]


def _stop(units: list[str]) -> None:
    if own := [unit for unit in units if not unit.endswith(".slice")]:
        _systemctl("stop", "--", *own)
        _systemctl("reset-failed", "--", *own)


def _systemctl(*words: str) -> None:
    """It fails for units that have ended already."""
    subprocess.run(["systemctl", *words], capture_output=True, check=False)


def _say(text: str) -> None:
    print(f"argosy: {text}", flush=True)


def main() -> int:
    """Take every step, even after one has failed."""
    settings, _ = read_file(SETTINGS)
    folder = Path(settings.get("data-dir") or JOINED_DATA_DIR)
    removal = Removal(folder, settings.get("engine") or HostConfig().engine, Membership.load(folder))
    status = 0
    for step in (
        removal.stop_host,
        removal.stop_units,
        removal.remove_containers,
        removal.remove_networks,
        removal.unmount_volumes,
        removal.end_processes,
        removal.end_helpers,
        removal.remove_interfaces,
        removal.remove_firewall_rules,
        removal.delete_runtime_files,
        removal.delete_shipped_files,
        removal.name_what_stays,
    ):
        try:
            step()
        except Exception as error:
            _say(f"could not {step.__name__.replace('_', ' ')}: {error}")
            status = 1
    return status


if __name__ == "__main__":
    sys.exit(main())
