"""``unit logs`` while hosts and clients of the previous version work beside this one."""

from __future__ import annotations

from ..units.test_unit_logs import await_line, counting, numbers_in
from .test_upgrade import MixedCluster, mixed  # noqa: F401 - a fixture


def test_each_version_reads_the_logs_of_the_other(mixed: MixedCluster) -> None:  # noqa: F811
    mixed.upgrade("m1")
    ids = {row["name"]: row["id"] for row in mixed.ask("machine.list")}
    for unit, machine in (("new", "m1"), ("old", "m4")):
        mixed.submit(unit, f"{counting(1500, 4000)}[X-Fleet]\nMachineID={ids[machine]}\n")
        mixed.start(unit)
        await_line(mixed, unit, 1500)
    for asked in (1, 2):
        endpoint = ("--endpoint", mixed.transport(asked))
        for unit in ("new", "old"):
            done = mixed.argosy(*endpoint, "unit", "logs", "--all", unit)
            assert (numbers_in(done.stdout), done.stderr) == (list(range(1, 1501)), "")
        assert numbers_in(mixed.ok(*endpoint, "unit", "logs", "--grep", "0777$", "new", "old")) == [777, 777]
        events = mixed.ok(*endpoint, "events", "--since", "1h", "--unit", "old")
        assert "old.service" in events and "new.service" not in events
    older_client = mixed.by_previous("--endpoint", mixed.transport(1), "unit", "logs", "--all", "new")
    assert numbers_in(older_client) == list(range(1, 1501))
