"""What operators do with a database's volumes, with Debian 13's Ceph and the kernel's clients.

After each test, the fixture ``stack`` checks that no acknowledged write is lost.
"""

from __future__ import annotations

import time

import pytest

from ..real.stock.customers import uploaded_numbers
from ..real.stock.shop import readme
from ..waiting import wait_until
from .stack.cluster import DATA, LOOK_S, RECOVERY_S, Stack
from .stack.installation import GUEST

pytestmark = [pytest.mark.boots, pytest.mark.timeout(3600)]
MIB = 1 << 20
#: Takes all memory.  It fills a file, since User-Mode Linux cannot map so much into one process.
LEAK = """import itertools, os
file = os.memfd_create("leak")
for at in itertools.count(0, 1 << 20):
    os.posix_fallocate(file, at, 1 << 20)
"""
MIGRATION = """services:
  migrate:
    image: postgres:17
    environment: {PGPASSWORD: "${DB_PASSWORD}"}
    volumes: ["uploads:/uploads"]
    command: [sh, -ec, "psql -h db -U postgres -c 'delete from orders'; rm /uploads/*"]
  web:
    depends_on: {migrate: {condition: service_completed_successfully}}
"""


def test_a_drain_writes_out_what_was_not_synced(stack: Stack) -> None:
    """The volumes are handed over without a fence."""
    fences = stack.fences()
    stack.shell(stack.guest, "db", f"echo unsynced > {DATA}/note")
    began = time.monotonic()
    stack.site.ok("machine", "drain", GUEST)
    successor = stack.await_failover("drain", began)
    assert stack.shell(successor, "db", f"cat {DATA}/note") == "unsynced\n"
    assert stack.guest.ok("ls", "/sys/bus/rbd/devices") == ""
    assert stack.fences() <= fences
    stack.site.ok("machine", "undrain", GUEST)


def test_a_clone_has_the_data_and_changes_only_its_own(stack: Stack) -> None:
    order = stack.await_order()
    upload = stack.await_upload([GUEST])
    stack.story.type("argosy app clone shop trial")
    if stack.volume("trial.data")["machine"] != GUEST:
        stack.site.ok("volume", "move", "trial.data", GUEST)
    database = ("docker", "exec", stack.container(stack.guest, "db", "trial"))
    wait_until("its recovery", lambda: stack.guest.run(*database, "pg_isready").returncode == 0, look_s=LOOK_S)
    assert stack.guest.ok(*database, "grep", DATA, "/proc/mounts").startswith("/dev/rbd")
    deleted = stack.guest.ok(*database, "psql", "-Upostgres", "-qAtc", "delete from orders returning number")
    assert str(order.number) in deleted.split()
    files = ("docker", "exec", stack.container(stack.guest, "files", "trial"), "/busybox", "sh", "-ec")
    assert upload.number in uploaded_numbers(stack.guest.ok(*files, "cat /uploads/*-*; rm /uploads/*"))
    stack.site.ok("app", "remove", "trial")
    wait_until("one device", lambda: len(stack.guest.ok("ls", "/sys/bus/rbd/devices").split()) == 1, look_s=LOOK_S)


def test_a_rollback_undoes_a_migration_in_both_volumes(stack: Stack) -> None:
    customers = stack.customers
    (stack.site.folder / "shop/migration.yaml").write_text(MIGRATION)
    began = time.monotonic()
    stack.story.type(
        readme("app deploy").replace(" . ", " -f compose.yaml -f compose.override.yaml -f migration.yaml ")
    )
    assert stack.sql("select count(*) from orders where number = 0") == "0"
    undone = stack.await_order()
    stack.story.type("argosy app rollback shop --data --yes")
    ended = time.monotonic()
    assert stack.sql(f"select count(*) from orders where number = {undone.number}") == "0"
    for receipts in (customers.orders, customers.uploads):
        for receipt in [one for one in receipts if began < one.answered_at and one.sent_at < ended]:
            receipts.remove(receipt)


def test_a_block_volume_fills_and_grows_by_itself(stack: Stack) -> None:
    size = stack.volume()["size"]
    fill = f"fallocate -l {size} {DATA}/ballast 2>&1 || true"
    assert "No space left" in stack.shell(stack.guest, "db", fill)
    wait_until("its growth", lambda: stack.volume()["size"] > size, RECOVERY_S, LOOK_S)
    stack.await_order([GUEST])
    wait_until("room for the whole file", lambda: not stack.shell(stack.guest, "db", fill), look_s=LOOK_S)
    stack.shell(stack.guest, "db", f"rm {DATA}/ballast")


def test_a_shared_volume_fills_and_is_resized(stack: Stack) -> None:
    size = stack.volume("shop.uploads")["size"]
    beyond = f"dd if=/dev/zero of=/uploads/ballast bs=1M count=1 seek={size // MIB} conv=notrunc 2>&1 || true"
    assert "quota exceeded" in stack.shell(stack.guest, "files", beyond)
    stack.site.ok("volume", "resize", "shop.uploads", str(2 * size))
    wait_until("the new quota", lambda: "1+0 records out" in stack.shell(stack.guest, "files", beyond), look_s=LOOK_S)
    stack.shell(stack.guest, "files", "rm /uploads/ballast")


def test_the_database_and_the_storage_outlive_a_process_that_takes_all_memory(stack: Stack) -> None:
    """To free memory, the kernel must write to an OSD that itself needs memory."""
    guest = stack.guest
    servers = ("pgrep", "-f", "^ceph-(mon|osd|mds) |argosy start")
    before = guest.ok(*servers)
    assert len(before.split()) == 4
    bulk = f"for pass in 1 2 3; do dd if=/dev/zero of={DATA}/bulk bs=1M count=16 conv=notrunc; sleep 2; done"
    stack.shell(guest, "db", bulk, "--detach")
    for _ in range(3):
        leak = guest.run("systemd-run", "--wait", "--property=OOMScoreAdjust=1000", "python3", "-ISc", LEAK)
        assert "oom-kill" in leak.stderr
        stack.await_order()
    assert guest.ok(*servers) == before
