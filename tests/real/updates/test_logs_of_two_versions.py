"""``unit logs`` while hosts and clients of version 0.2.0 work beside this one."""

from __future__ import annotations

import pytest

from ..cluster import run_argosy
from ..units.test_unit_logs import await_line, counting, numbers_in
from .test_upgrade import MixedCluster, mixed  # noqa: F401 - a fixture


@pytest.mark.thorough
def test_each_version_reads_the_logs_of_the_other(mixed: MixedCluster) -> None:  # noqa: F811
    mixed.upgrade("m1")
    ids = {row["name"]: row["id"] for row in mixed.ask("machine.list")}
    for unit, machine in (("new", "m1"), ("old", "m4")):
        mixed.submit(unit, f"{counting(1500, 4000)}[X-Fleet]\nMachineID={ids[machine]}\n")
        mixed.start(unit)
        await_line(mixed, unit, 1500)
    for unit in ("new", "old"):
        for asked in (1, 2):
            done = mixed.argosy("--endpoint", mixed.transport(asked), "unit", "logs", "--all", unit)
            assert numbers_in(done.stdout) == list(range(1, 1501))
            assert ("does not search earlier machines" in done.stderr) if asked == 2 else not done.stderr
    done = mixed.argosy("--endpoint", mixed.transport(1), "unit", "logs", "--grep", "0777$", "new", "old")
    assert numbers_in(done.stdout) == [777] and "old.service on m4: not searched" in done.stderr
    done = mixed.argosy("--endpoint", mixed.transport(1), "unit", "logs", "--until", "1h", "old")
    assert not done.stdout and "old.service on m4: lines may be missing" in done.stderr
    for asked in (1, 2):
        done = mixed.argosy("--endpoint", mixed.transport(asked), "events", "--since", "1h", "--unit", "old")
        assert "old.service on m4: active (exited)" in done.stdout and "new.service" not in done.stdout
        assert ("knows only the last events" in done.stderr) if asked == 2 else not done.stderr
    words = ("--context", str(mixed.context), "--endpoint", mixed.transport(1), "unit", "logs", "--all", "new")
    done = run_argosy(mixed.home, *words, PYTHONPATH=str(mixed.previous))
    found = numbers_in(done.stdout)
    assert found[-1] == 1500 and f"only the last {len(found)} lines" in done.stderr
