"""When a host leaves its replaced cluster, and what a kill at any step leaves of its data."""

from __future__ import annotations

import itertools
import os
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from argosy.drivers.volumes.returned import ReturnedVolumes
from argosy.host.config import HostConfig
from argosy.host.membership import HostError, Membership
from argosy.host.recovery import rejoin
from argosy_core.rules.backups.volume_backups import STAGING_PREFIX

CONFIG = HostConfig(name="h1", join=["127.0.0.1:1"], token="new")
FORMER = Membership("before", "old", True)
ADMITTED = Membership("after", "new", True)
FILES = {
    "data/raft/log": "store",
    "data/identity/host.key": "old key",
    "data/images/blob": "image",
    "lib/shop/rows": "rows",
    "lib/shop/inner/file": "inner",
    f"lib/{STAGING_PREFIX}a1-shop/done/.keep": "",
    f"lib/{STAGING_PREFIX}a1-shop/replaced/rows": "earlier rows",
    f"lib/{STAGING_PREFIX}b2-shop/ready/rows": "",
    f"lib/{STAGING_PREFIX}b2-shop/old/index": "index",  # A restore was interrupted while it moved the entries.
}


class Killed(BaseException):
    """The process has ended."""


class Machine:
    """A data directory and state directories, and a cluster that has replaced their own."""

    def __init__(self, root: Path, patch: pytest.MonkeyPatch) -> None:
        self.root, self.folder = root, root / "data"
        for name, text in FILES.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        FORMER.save(self.folder)
        self.clusters_at = Mock(return_value=("new", ["old"]))
        self.admit = Mock(side_effect=self._admit)
        self.clear = Mock()
        patch.setattr(rejoin, "clusters_at", self.clusters_at)
        patch.setattr(rejoin, "request_admission", self.admit)
        patch.setattr(rejoin, "clear_machine", self.clear)
        patch.setattr(rejoin, "reserved_ports", nullcontext)
        patch.setattr(rejoin, "_start_again", Mock())
        patch.setattr(rejoin, "_volumes", lambda *_: [("/var/lib/shop", False), ("/var/lib/shop/inner", False)])
        patch.setattr(rejoin, "ReturnedVolumes", partial(ReturnedVolumes, state_root=str(root / "lib")))

    def _admit(self, _config: HostConfig, work: Path, _claim: object) -> tuple[Membership, list[str]]:
        (work / "identity").mkdir(exist_ok=True)
        (work / "identity/host.key").write_text("new key")
        return ADMITTED, []

    def start(self) -> None:
        membership = Membership.load(self.folder)
        assert membership is not None
        rejoin.rejoin_if_replaced(CONFIG, self.folder, membership)

    def read(self, pattern: str) -> list[str]:
        return sorted(path.read_text() for path in self.root.glob(pattern))

    def assert_untouched(self) -> None:
        assert Membership.load(self.folder) == FORMER and not self.clear.called
        assert all((self.root / name).read_text() == text for name, text in FILES.items())


@pytest.fixture
def machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Machine:
    return Machine(tmp_path, monkeypatch)


def test_the_token_with_which_a_host_has_run_is_never_tried(machine: Machine) -> None:
    rejoin.note_token(CONFIG, machine.folder)
    machine.start()
    assert not machine.clusters_at.called
    machine.assert_untouched()


@pytest.mark.parametrize("answer", [("old", []), ("other", ["another"]), HostError("no answer")])
def test_a_host_stays_unless_its_cluster_was_replaced(machine: Machine, answer: object) -> None:
    machine.clusters_at.side_effect = [answer]
    machine.start()
    assert not machine.admit.called
    machine.assert_untouched()


def test_nothing_moves_without_an_admission(machine: Machine) -> None:
    machine.admit.side_effect = HostError("--token: unknown")
    with pytest.raises(HostError, match="unknown"):
        machine.start()
    machine.assert_untouched()


def test_it_continues_after_a_kill_before_any_rename(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for survived in itertools.count():
        machine = Machine(tmp_path / str(survived), monkeypatch)
        steps = itertools.count()
        with monkeypatch.context() as patch, suppress(Killed):
            for name in ("rename", "replace"):
                patch.setattr(os, name, partial(_unless_killed, getattr(os, name), steps, survived))
            machine.start()
            break
        machine.start()
        assert Membership.load(machine.folder) == ADMITTED
        assert machine.read("data/identity/host.key") == ["new key"] and machine.read("data/images/*") == ["image"]
        assert machine.read("data/replaced-*/*/*") == ["old key", "store"]
        assert Membership.load(next(machine.folder.glob("replaced-*"))) == FORMER
        assert machine.read("lib/shop-2*/*[sx]") == ["index", "rows"]
        assert machine.read("lib/shop-2*/inner/file") == ["inner"]
        assert machine.read("lib/shop-before-a1-*/*") == ["earlier rows"]
        assert len(list((machine.root / "lib").iterdir())) == 2 and not (machine.folder / "rejoining").exists()
    assert survived > 10


def _unless_killed(function, steps, survived, *args, **kwargs):
    if next(steps) == survived:
        raise Killed
    return function(*args, **kwargs)
