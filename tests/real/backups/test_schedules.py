"""Backups of a process's volume that a timer starts."""

from __future__ import annotations

import json

import pytest

from ...waiting import wait_until
from ..units import test_volumes
from ..units.test_volumes import UNIT, VOLUME, Shop, bare, wait_for_rows

__all__ = ["bare"]
pytestmark = [*test_volumes.pytestmark, pytest.mark.timeout(500)]
SOON = ("--every", "*:*:0/10")


def test_dumps_follow_their_volume_to_another_machine(bare: Shop) -> None:
    bare.found(voters=1, agents=1)
    bare.submit("shop.service", UNIT + "DumpCommand=sh -c 'seq 500000; cat $STATE_DIRECTORY/rows'\n")
    wait_for_rows(bare.data("h2"), 1)
    bare.back_up(VOLUME, str(bare.folder / "backups"), *SOON)
    dump = "".join(f"{number + 1}\n" for number in range(500000)) + "started\n"
    assert bare.ok("volume", "dump", VOLUME).encode() == dump.encode()
    bare.ok("volume", "move", VOLUME, "h1")
    wait_until("a dump from h1", lambda: bare.argosy("volume", "dump", VOLUME).stdout == dump + "started\n", look_s=3)


def test_a_backup_that_turns_unsafe_is_a_trouble_until_one_is_safe(bare: Shop) -> None:
    def problems() -> list[tuple[str, str]]:
        found = json.loads(bare.argosy("doctor", "--json").stdout)["problems"]
        return [(one["summary"], one["machine"]) for one in found if one["check"] == "backups"]

    bare.found(voters=1, agents=1)
    writing = "while sleep 0.1; do [ -e /var/lib/shop/busy ] && echo >> /var/lib/shop/rows; done"
    bare.submit("shop.service", UNIT.replace("exec sleep 9999", writing))
    wait_for_rows(bare.data("h2"), 1)
    bare.back_up(VOLUME, str(bare.folder / "backups"), *SOON, "--max-pause", "0.001")
    (bare.data("h2") / "busy").touch()
    wait_until("the trouble", lambda: problems() == [(f"the last backup of volume {VOLUME} is unsafe", "h2")], look_s=3)
    (bare.data("h2") / "busy").unlink()
    wait_until("its end", lambda: not problems(), look_s=3)
