"""What happens to a server.  Each event causes its fault, yields while the fault lasts, and then repairs it."""

from __future__ import annotations

import shutil
import time
import uuid
from contextlib import contextmanager

from ....waiting import PATIENCE_S, wait_until
from ...disks import filled

#: Seconds that outlast a machine's lease, and the time in which a health check of the project fails.
LEASE_OUTLASTED_S = 8


def let_pass(seconds):
    """Let a fault last.  A slow machine only makes it last longer."""
    end = time.monotonic() + seconds
    wait_until(f"{seconds} s to pass", lambda: time.monotonic() > end, seconds + PATIENCE_S)


@contextmanager
def crash(server, service="web"):
    server.end(service)
    yield


@contextmanager
def slow_recovery(server, seconds):
    server.shell("db", f"echo {seconds} > $PGDATA/replay")
    server.end("db")
    let_pass(seconds)
    yield


@contextmanager
def slow_stop(server, seconds):
    """A deployment replaces a service that needs some time to finish a job, whose result must not be lost."""
    entry = uuid.uuid4().hex
    server.shell("web", f"echo {seconds} {entry} > /dev/shm/job")
    server.acknowledged.add(entry)
    server.deploy(release=entry)
    yield


@contextmanager
def memory_leak(server):
    server.end("web", "USR1")
    yield


@contextmanager
def failing_check(server, service="web"):
    server.shell(service, "touch /dev/shm/sick")
    try:
        server.await_health(service, "unhealthy")
        let_pass(3)
        yield
    finally:
        server.shell(service, "rm -f /dev/shm/sick")


@contextmanager
def stopped_database(server):
    server.command("stop", "db")
    try:
        yield
    finally:
        server.command("start", "db")


@contextmanager
def endless_recovery(server):
    """The next start of the database does not finish before the repair."""
    server.shell("db", "echo 9999 > $PGDATA/replay")
    try:
        yield
    finally:
        server.shell("db", "rm $PGDATA/replay")
        server.end("db")


@contextmanager
def full_disk(server, seconds=LEASE_OUTLASTED_S):
    with filled(server.site.folder):
        let_pass(seconds)
        yield


@contextmanager
def slow_engine(server, seconds=LEASE_OUTLASTED_S):
    """Docker runs ``docker-init`` whenever it is asked for its version, so a slow script delays that answer."""
    program = shutil.which("docker-init")
    script = server.machine.disk / "slow-init"
    script.write_text(f'#!/bin/sh\nsleep 3\nexec {shutil.copy(program, server.machine.disk)} "$@"\n')
    script.chmod(0o755)
    server.machine.ok("mount", "--bind", str(script), program)
    try:
        let_pass(seconds)
        yield
    finally:
        server.machine.ok("umount", "--lazy", program)


@contextmanager
def frozen_engine(server, seconds):
    server.machine.ok("kill", "-STOP", server.engine_pid())
    try:
        let_pass(seconds)
        yield
    finally:
        server.machine.ok("kill", "-CONT", server.engine_pid())


@contextmanager
def restarted_engine(server, seconds=0):
    command = server.end_engine("TERM")
    let_pass(seconds)
    server.machine.spawn(*command, log="engine")
    yield


@contextmanager
def stopped_registry(server):
    server.stop_registry()
    try:
        yield
    finally:
        server.start_registry()


@contextmanager
def deployment(server):
    server.deploy(release=uuid.uuid4().hex)
    yield


@contextmanager
def reboot(server):
    with stopped_registry(server):
        server.reboot()
        yield


@contextmanager
def stopped_host(server, seconds=LEASE_OUTLASTED_S):
    server.stop_host()
    try:
        let_pass(seconds)
        yield
    finally:
        server.start_host()


@contextmanager
def lost_quorum(server, seconds=LEASE_OUTLASTED_S):
    server.lose_quorum()
    try:
        let_pass(seconds)
        yield
    finally:
        server.regain_quorum()
