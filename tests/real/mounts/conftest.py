"""One Ceph in a network namespace of its own, and machines that are ports with separate folders."""

from __future__ import annotations

import os
import secrets
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network
from argosy.drivers.ceph.clients.volumes import CephVolumes
from argosy.drivers.ceph.helper import OPERATION_S, REQUEST_S, Helper
from kernel.ports.replicated import Stored

from ..standalone_ceph import StandaloneCeph, install
from .user_mode import CEPH_VARIABLE, MAKE_TAP, OUTSIDE


class CephOutside(StandaloneCeph):
    """The Ceph of the machine that runs this guest."""

    @contextmanager
    def frozen(self, kind: str) -> Iterator[None]:
        """None of its daemons can be reached."""
        route = ("blackhole", OUTSIDE, "metric", str(int(kind, 36)))
        subprocess.run(["ip", "route", "add", *route], check=True)
        try:
            yield
        finally:
            subprocess.run(["ip", "route", "delete", *route], check=True)


@pytest.fixture(scope="module")
def ceph(tmp_path_factory: pytest.TempPathFactory) -> Iterator[StandaloneCeph]:
    if os.geteuid():
        pytest.skip("mounts need root")
    if folder := os.environ.get(CEPH_VARIABLE):
        yield CephOutside(Path(folder), OUTSIDE)
    elif CEPH_VARIABLE in os.environ:
        cluster = StandaloneCeph(Path("/mnt/ceph"), before=("choom", "-n", "-900", "--"))  # as in their units
        cluster.start()
        yield cluster
        cluster.stop()
    else:
        yield from _in_namespace(tmp_path_factory.mktemp("ceph"))


@pytest.fixture(autouse=True)
def patient_guest(monkeypatch: pytest.MonkeyPatch) -> None:
    """In a guest, the helper alone can take longer to start than a request may."""
    do = Helper.do

    def do_patiently(*arguments, timeout_s: float = OPERATION_S) -> object:
        return do(*arguments, timeout_s=10 * timeout_s if timeout_s >= REQUEST_S else timeout_s)

    if CEPH_VARIABLE in os.environ:
        monkeypatch.setattr(Helper, "do", do_patiently)


def _in_namespace(folder: Path) -> Iterator[StandaloneCeph]:
    """The tests run there too."""
    install()
    cluster = StandaloneCeph(folder, OUTSIDE)
    apart = ["unshare", "--net", "sh", "-c", f"ip link set lo up && {MAKE_TAP} && echo && cat"]
    with subprocess.Popen(apart, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline()
        try:
            with in_network(Path(f"/proc/{holder.pid}")):
                cluster.start()
                yield cluster
        finally:
            cluster.stop()
            shutil.rmtree(folder / "osd", ignore_errors=True)


@pytest.fixture
def machine(ceph: StandaloneCeph, tmp_path: Path) -> Iterator[Callable[[str], CephVolumes]]:
    """Starts a host process's port on the machine with this name."""
    ports: list[CephVolumes] = []

    def start(name: str) -> CephVolumes:
        ports.append(CephVolumes(tmp_path / name))
        ports[-1].configure(ceph.connection)
        return ports[-1]

    yield start
    for port in reversed(ports):
        for attachment in port.attachments():
            port.detach(attachment.volume, force=True)
            port.fence([attachment.client])
        port.close()


@pytest.fixture(params=["block", "shared"])
def volume(request: pytest.FixtureRequest) -> Stored:
    return Stored(f"v-{secrets.token_hex(4)}", request.param)
