"""Backups of a process's volume that a timer starts."""

from __future__ import annotations

import json
import os
import shutil
from pathlib import Path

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


def test_one_file_or_folder_is_fetched_from_another_machine(bare: Shop, tmp_path: Path) -> None:
    bare.found(voters=1, agents=1)
    bare.submit("shop.service", UNIT)
    wait_for_rows(bare.data("h2"), 1)
    uploads = bare.data("h2") / "2024"
    (uploads / "empty").mkdir(parents=True)
    (uploads / "logo.png").write_bytes(logo := os.urandom(2_500_001))
    bare.back_up(VOLUME, str(bare.folder / "backups"), "--every", "12h")
    assert "the last 30 backups and 30 daily ones are kept" in bare.ok("unit", "logs", "backup-var-lib-shop")
    shutil.rmtree(uploads)
    here = tmp_path / "here"
    here.mkdir()
    assert bare.ok("volume", "fetch", VOLUME, "2024/logo.png", str(here)).strip() == f"saved {here}/logo.png"
    bare.ok("volume", "fetch", VOLUME, "/2024/", str(here / "year"))
    assert (here / "logo.png").read_bytes() == (here / "year/logo.png").read_bytes() == logo
    for path, error in (("2024/logo.png", "never overwritten"), ("gone", "has no /gone"), ("../x", "without '..'")):
        refused = bare.argosy("volume", "fetch", VOLUME, path, str(here))
        assert refused.returncode and error in refused.stderr
    assert sorted(os.listdir(here)) == ["logo.png", "year"] and (here / "year/empty").is_dir()
