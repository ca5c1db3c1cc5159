"""The examination and the recovery of a last copy, on Ceph's daemons without hosts."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import product
from pathlib import Path

import pytest

from argosy.drivers.ceph import helper
from argosy.drivers.ceph.servers import last_copy
from argosy.drivers.ceph.servers.files import servers_folder
from argosy.drivers.ceph.servers.last_copy import LastCopy
from argosy.host.recovery.probes import serving_members

from ..storage.lab import GIB, Lab, ceph_of, laboratory

pytestmark = [pytest.mark.timeout(1200), pytest.mark.skipif(os.geteuid() != 0, reason="Ceph's servers need root")]
LOST_CLIENT = "127.0.0.3:0/7"


@pytest.fixture(scope="module", params=["installed", "trixie"])
def lab(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """The disk of member 1 has missed writes, which its monitor knows.  Then members 1 and 2 have failed."""
    if request.param != "installed":
        ceph_of(request.param)
    folder = servers_folder(tmp_path_factory.mktemp("data"))
    folder.mkdir()
    with laboratory(folder, (2 * GIB,) * 3) as lab:
        if request.param != "installed":
            lab.use(request.param)
        lab.create()
        for files, daemon in product(lab.files, ("mon", "osd")):
            files.note_created(daemon)
        lab.await_clean()
        lab.kill("osd", 1)
        lab.ceph.run("osd down", ids=["1"])
        lab.python("for n in range(40): pool.write_full(str(n), b'x')")
        own, *others = lab.cluster.members
        assert serving_members(own, others) == {"m1", "m2"}
        for daemon in (("mon", 1), ("mon", 2), ("osd", 2)):
            lab.kill(*daemon)
        assert not serving_members(own, others)
        yield lab


def copy_on(lab: Lab, machine: str) -> LastCopy:
    return LastCopy(lab.folder.parent, lab.cluster, machine, [LOST_CLIENT])


def examine(copy: LastCopy) -> str:
    return copy.examine(lambda done, total: None)


def contents(folder: Path) -> dict[Path, bytes]:
    return {file.relative_to(folder): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


@contextmanager
def client_that_crashes_at(command: str) -> Iterator[None]:
    """The helper process dies when it is first given this command."""
    send = helper._Process._send
    with pytest.MonkeyPatch.context() as patch:

        def send_or_crash(process, *message) -> None:
            if command in str(message):
                patch.undo()
                process.kill()
            else:
                send(process, *message)

        patch.setattr(helper._Process, "_send", send_or_crash)
        yield
        assert helper._Process._send is send, f"{command} was never sent"


def test_a_stale_copy_is_refused_before_anything_is_rewritten(lab: Lab) -> None:
    monitor = lab.files[1].config.with_name("mon")
    before = contents(monitor)
    assert "went on accepting writes" in examine(copy_on(lab, "m1"))
    assert contents(monitor) == before
    assert "not a member" in examine(copy_on(lab, "m9"))


def test_a_recovery_that_is_interrupted_again_and_again_keeps_every_write(lab: Lab) -> None:
    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    copy = copy_on(lab, "m0")
    assert examine(copy) == ""
    assert [lab.daemons.pop((kind, 0)).wait(10) for kind in ("mon", "osd")] == [-9, -9]
    original = contents(lab.files[0].config.with_name("mon"))
    for step in ("_mark_disks_dead", "set_write_minimum", "forget_member", "fail_metadata_server"):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(last_copy, step, interrupt)
            with pytest.raises(KeyboardInterrupt):
                copy.recover()
        assert examine(copy) == "", step
    with client_that_crashes_at("mon rm"):
        assert contents(copy.recover()) == original

    for kind in ("mon", "osd"):
        lab.start(kind, 0)
    assert (
        lab.python("print(sum(pool.read(str(n)) == b'x' for n in range(40))); pool.write_full('new', b'x')") == "40\n"
    )
    assert LOST_CLIENT in lab.tool("ceph", "osd", "blocklist", "ls")
    assert lab.files[0].lost_addresses(lab.cluster) == ["127.0.0.2", "127.0.0.3"]

    for kind in ("mon", "osd"):  # No firewall is in their way here.
        lab.start(kind, 2)
    lab.until("the refusal of the lost disk", lambda: "handle_auth_bad_method" in (lab.folder / "osd2.log").read_text())
    lab.until("the end of the lost monitor", lambda: lab.daemons["mon", 2].poll() is not None)
    survey = lab.until("a survey", lab.tend)
    assert (survey.monitors, [disk.number for disk in survey.disks], survey.copies_min) == (("s0",), [0], 1)
