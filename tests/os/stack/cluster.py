"""The installed cluster: where its database runs, how long it was away, and whether it has kept all data."""

from __future__ import annotations

import os
import time
from collections.abc import Collection
from typing import Any

from ...real.stock.customers import Customers, Receipt, psql, uploaded_numbers
from ...real.stock.guest import Guest
from ...real.stock.machine import StockMachine
from ...real.stock.shop import Story
from ...waiting import PATIENCE_S, wait_until
from .installation import GUEST, MACHINES

DATA = "/var/lib/postgresql/data"
OTHERS = tuple(name for name in MACHINES if name != GUEST)
#: Seconds within which the cluster has recovered from anything, and between two questions to it.
RECOVERY_S = 4 * PATIENCE_S
LOOK_S = 3.0


class Stack:
    """Every test finds the database on the guest, and the cluster healthy."""

    def __init__(self, story: Story) -> None:
        assert isinstance(story.first, Guest)
        self.story = story
        self.site = story.site
        self.guest = story.first
        self.customers = Customers(story.site)

    def container(self, machine: StockMachine, service: str, app: str = "shop") -> str:
        """Return the id of a service's container, once it runs on a machine."""
        listing = ("docker", "ps", "--quiet", "--latest", "--filter=status=running")
        label = f"--filter=label=argosy.unit={app}-{service}.service"
        return wait_until(f"{service} on {machine.name}", lambda: machine.ok(*listing, label).strip(), look_s=1.0)

    def shell(self, machine: StockMachine, service: str, script: str, *options: str) -> str:
        """Run a script in a service's container, with these options of ``docker exec``."""
        shell = ("sh",) if service == "db" else ("/busybox", "sh")
        return machine.ok("docker", "exec", *options, self.container(machine, service), *shell, "-ec", script)

    def sql(self, statement: str) -> str:
        """Run a statement that must succeed, wherever the database serves."""
        address = self.site.machines[self.await_order().machine].address
        done = self.site.run(*psql(address), "--command", statement)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def volume(self, name: str = "shop.data") -> Any:
        return next(row for row in self.site.json("volume", "list") if row["volume"] == name)

    def fences(self) -> set[str]:
        """Return the addresses of the clients that Ceph rejects."""
        listing = "ceph -c /var/lib/argosy/storage-servers/*/ceph.conf osd blocklist ls"
        return {line.split()[0] for line in self.site.machines[OTHERS[0]].ok("sh", "-c", listing).splitlines()}

    def await_order(self, machines: Collection[str] = MACHINES, since: float = 0.0) -> Receipt:
        """Wait until one of these machines commits an order that was sent after a time, by default after now."""
        return _await_receipt("an order", self.customers.orders, machines, since or time.monotonic())

    def await_upload(self, machines: Collection[str], since: float = 0.0) -> Receipt:
        return _await_receipt("an upload", self.customers.uploads, machines, since or time.monotonic())

    def await_failover(self, fault: str, since: float, machines: Collection[str] = OTHERS) -> StockMachine:
        """Wait until one of these machines has the database, and return it.  The time is printed, but not judged."""
        order = self.await_order(machines, since)
        report(f"{fault}: the first commit on {order.machine}", order.answered_at - since)
        self.await_upload([order.machine])
        return self.site.machines[order.machine]

    def await_health(self) -> None:
        def is_healthy() -> bool:
            if not self.site.argosy("storage", "status").stdout.startswith("storage: healthy"):
                return False
            return all(row["state"] == "ready" and not row["problems"] for row in self.site.json("machine", "list"))

        for name in MACHINES:
            self.await_upload([name])
        wait_until("a healthy cluster", is_healthy, RECOVERY_S, LOOK_S)

    def settle(self, home: str = GUEST) -> None:
        """Switch on what is off, wait for the recovery, and bring the database to a machine."""
        off = [machine for machine in self.site.machines.values() if not machine.pid]
        for machine in off:
            machine.power_off()
            machine.power_on()
        for machine in off:
            machine.await_boot()
        self.await_health()
        if self.await_order().machine != home:
            self.site.ok("volume", "move", "shop.data", home)
            self.await_order([home])

    def assert_kernel_clients(self) -> None:
        """The guest's containers have their volumes from the modules ``rbd`` and ``ceph``."""
        assert self.shell(self.guest, "db", f"grep ' {DATA} ' /proc/mounts").startswith("/dev/rbd")
        assert self.shell(self.guest, "files", "grep ' /uploads ' /proc/mounts").split()[2] == "ceph"

    def assert_nothing_is_lost(self) -> None:
        """Every acknowledged write exists, and PostgreSQL finds its table and index intact."""
        orders = list(self.customers.orders)
        uploads = list(self.customers.uploads)
        assert orders and uploads
        rows = set(map(int, self.sql("table orders").split()))
        assert 0 in rows, "the order from before the replication"
        _assert_stored(orders, rows)
        assert self.sql("select verify_heapam('orders'); select bt_index_check('orders_pkey', true)") == ""
        _assert_stored(uploads, uploaded_numbers(self.shell(self.guest, "files", "cat /uploads/*-*")))


def report(what: str, seconds: float) -> None:
    print(f"{what} after {seconds:.1f} s, at a load average of {os.getloadavg()[0]:.1f}")


def _assert_stored(receipts: list[Receipt], numbers: set[int]) -> None:
    lost = [receipt for receipt in receipts if receipt.number not in numbers]
    assert not lost, f"acknowledged, but not stored: {lost}"


def _await_receipt(what: str, receipts: list[Receipt], machines: Collection[str], since: float) -> Receipt:
    def first() -> Receipt | None:
        return next((one for one in receipts if one.sent_at > since and one.machine in machines), None)

    return wait_until(f"{what} on {' or '.join(machines)}", first, RECOVERY_S)
