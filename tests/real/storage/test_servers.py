"""Ceph's servers on four machines, of which three keep copies.  The tests share them; the last ends the storage."""

from __future__ import annotations

import hashlib
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest

from argosy.drivers.ceph.servers.devices import size_if_empty

from ...waiting import wait_until
from ..cluster import argosy_command
from ..network import images
from ..network.machine import child_of
from ..network.site import ENGINE, Site
from .site import await_storage, ceph, ceph_config, missing, remove_disks

pytestmark = [pytest.mark.skipif(bool(missing()), reason=missing())]

FENCES = "profile rbd, allow r, allow command 'osd blocklist'"
GUEST = (FENCES, "osd", "profile rbd pool=volumes, allow rw tag cephfs data=shared", "mds", "allow *")
DATA = hashlib.shake_128(b"rows").hexdigest(100_000)


@contextmanager
def spare_device(file: Path) -> Iterator[str]:
    file.touch()
    os.truncate(file, 2 * 1024**3)
    device = subprocess.check_output(["losetup", "--find", "--show", file], text=True).strip()
    try:
        yield device
    finally:
        subprocess.run(["losetup", "--detach", device], check=True)
        file.unlink()


@pytest.fixture(scope="module")
def device(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    with spare_device(tmp_path_factory.mktemp("disk") / "spare") as made:
        yield made


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory, device: str) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("site")
    made = Site(folder, 4, ENGINE)
    try:
        made.open()
        made.found(3)
        made.join(4)
        wait_until("the spare machine", lambda: "h4" in made.ready())
        made.ok("storage", "enable", "--machine=h1", "--machine=h3", f"--device=h2={device}", "--size=2G")
        (folder / "rows").write_text(DATA)
        rados(made, 1, "put", "rows", "rows")
        yield made
    finally:
        made.stop()
        remove_disks(folder)


def rados(site: Site, number: int, *words: str) -> str:
    return site[number].ok("rados", "-c", str(ceph_config(site, number)), "--pool=volumes", *words)


def test_a_device_that_holds_anything_is_refused(site: Site, device: str, tmp_path: Path) -> None:
    def refusal(path: str) -> str:
        return site.argosy("storage", "enable", f"--device=h4={path}").stderr

    assert "it is in use" in refusal(device)
    assert "is not a block device" in refusal(str(tmp_path))
    with spare_device(tmp_path / "used") as used:
        Path(used).write_bytes(b"no known format")
        assert "holds data" in refusal(used)
        subprocess.run(["mkfs.ext4", "-q", used], check=True)
        assert "holds ext4" in refusal(used)
        subprocess.run(["e2fsck", "-n", used], check=True)


def test_machines_reach_the_servers_and_containers_do_not(site: Site) -> None:
    listeners = [line.split()[3] for line in site[1].ok("ss", "-Hltnp").splitlines() if "ceph-" in line]
    (address,) = {listener.partition(":")[0] for listener in listeners}
    assert address != site[1].address
    connect = "timeout 1 bash -c 'exec 3<>/dev/tcp/$0/$1' ${0%:*} ${0#*:} && echo $0"
    site[1].spawn(str(images.probe()), "serve", "8099")
    control = f"{address}:8099"

    def reached(number: int, *inside: str) -> set[str]:
        script = 'for one; do sh -c "$0" $one & done; wait'
        return set(site[number].ok(*inside, "sh", "-c", script, connect, control, *listeners).split())

    wait_until("all ports from a machine", lambda: reached(4) == {control, *listeners})
    site[1].ok("nft", "delete", "table", "inet", "argosy-storage")
    wait_until("the restored table", lambda: "argosy-storage" in site[1].ok("nft", "list", "tables"))
    for number, network in ((1, "argosy"), (1, "bridge"), (4, "argosy")):
        name = site[number].ok("docker", "run", "-d", f"--network={network}", images.MUSL, "probe", "serve", "80")
        inside = ("nsenter", "--net", "--target", site[number].process_of(name.strip()).name)
        assert wait_until("another port", partial(reached, number, *inside)) == {control}
        site[number].ok("docker", "rm", "--force", name.strip())


def test_another_cluster_connects_to_it(site: Site, tmp_path: Path) -> None:
    """A second host on one machine treats the storage as the operator's Ceph."""
    key, monitor = tmp_path / "key", ceph(site, 1, "mon", "dump")["mons"][0]["addr"].partition("/")[0]
    options = ("--transport=127.0.0.1:7101", "--client=127.0.0.1:4101", "--grpc=127.0.0.1:2479")
    start = ("start", "--bootstrap", "--name=other", f"--data-dir={tmp_path}/other", "--supervisor=built-in", *options)
    host = site[4].spawn(argosy_command(), *start, f"--engine=unix://{tmp_path}/none")
    storage = (argosy_command(), f"--context={tmp_path}/other/context.toml", "storage")
    wait_until("the other cluster", lambda: "disabled" in site[4].run(*storage, "status").stdout)

    def connect(user: str, rights: tuple[str, ...], *more: str) -> str:
        key.write_text(ceph(site, 1, "auth", "get-or-create-key", f"client.{user}", "mon", *rights)["key"])
        done = site[4].run(*storage, "connect", f"--monitor={monitor}", f"--user={user}", f"--key-file={key}", *more)
        return done.stdout + done.stderr

    assert "cannot fence" in connect("reader", ("allow r",), "--pool=volumes", "--size=1G")
    assert "cannot create block volumes" in connect("idle", (FENCES,), "--pool=volumes", "--size=1G")
    assert "unrecognized pool" in connect("guest", GUEST, "--pool=other", "--size=1G")
    assert "unknown (Ceph has no manager" in connect(
        "guest", GUEST, "--pool=volumes", "--size=1G", "--file-system=shared"
    )
    assert "disabled" in site[4].ok(*storage, "disable")
    os.kill(child_of(host), signal.SIGKILL)
    assert rados(site, 1, "get", "rows", "-") == DATA


def test_an_osd_that_exits_is_declared_dead(site: Site) -> None:
    def dead_since() -> int:
        return ceph(site, 2, "osd", "dump")["osd_xinfo"][0]["dead_epoch"]

    rows, before = site.json("unit", "list"), dead_since()
    (pid,) = (row["pid_or_container"] for row in rows if row["machine"] == "h1" and "osd" in row["unit"])
    site[1].ok("kill", "-KILL", str(pid))
    wait_until("the report", lambda: dead_since() > before)
    await_storage(site)


def test_writes_go_on_when_only_two_members_cannot_reach_each_other(site: Site) -> None:
    """Only the private network is cut, so no lease ends."""
    rule = ("INPUT", "-s", site[2].address, "-p", "udp", "-j", "DROP")
    site[1].ok("iptables", "-I", *rule)
    try:
        rados(site, 3, "put", "apart", "rows")
        assert rados(site, 3, "get", "apart", "-") == DATA
    finally:
        site[1].ok("iptables", "-D", *rule)
    await_storage(site)


def test_everything_returns_after_a_power_cut_of_all_machines(site: Site) -> None:
    machines = [number for number, machine in site.machines.items() if machine.is_on]
    for number in machines:
        site.cut_power(number)
    for number in machines:
        site.power_on(number)
    assert rados(site, 1, "get", "rows", "-") == DATA
    await_storage(site)


def test_a_lost_machine_and_a_disk_are_replaced(site: Site, device: str) -> None:
    site.cut_power(3)
    assert "h3: the machine is lost" in await_storage(site, "degraded")["reason"]
    wait_until("the report", lambda: "monitors that h3 is lost" in (site.folder / "h1.log").read_text())
    rados(site, 1, "put", "later", "rows")
    assert "needs h2" in site.argosy("storage", "disable", "--machine=h2").stderr
    wait_until("the removal", lambda: site.argosy("machine", "remove", "h3").returncode == 0)
    assert [row["machine"] for row in await_storage(site)["machines"]] == ["h1", "h2", "h4"]
    site.ok("storage", "disable", "--machine=h2")
    site.ok("storage", "enable", f"--device=h2={device}")
    await_storage(site)
    site.cut_power(1)  # the last of the first copies
    assert [rados(site, 4, "get", name, "-") == DATA for name in ("rows", "later")] == [True, True]
    await_storage(site, "degraded")  # Until its lease has ended, the last status would pass for a recovery.
    site.power_on(1)
    await_storage(site)


def test_disabling_frees_files_and_devices(site: Site, device: str) -> None:
    site.ok("storage", "disable")
    for number in (1, 2):
        assert not list(site.folder.glob(f"h{number}/storage-servers/*"))
        assert "storage" not in (site[number].ok("nft", "list", "tables") + site[number].ok("iptables", "-S")).lower()
        assert "ceph-" not in site[number].ok("ps", "-eo", "comm")
    assert size_if_empty(device) == 2 * 1024**3
