"""Loads many routes into a real HAProxy, with the ingress's own files and command line, and reloads it.

All instances are one listener on loopback. The result is a line of JSON, whose times are CPU seconds.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import socket
import subprocess
import tempfile
import threading
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import IO

from argosy.drivers.ingress import requirements
from argosy.drivers.ingress.control import Control
from argosy.drivers.ingress.driver import Driver
from argosy.drivers.ingress.files import Files
from argosy.drivers.units.credentials import Credentials
from argosy_core.rules.ingress.address import Address
from argosy_core.rules.ingress.haproxy.unit import DIRECTORY_VARIABLE, unit_file
from argosy_core.rules.ingress.proxy import Layout, ProxyError, Server, Wanted, short_digest
from argosy_core.rules.ingress.records import UNIT
from argosy_core.rules.unitfile.execution import SEARCH_PATH
from argosy_core.rules.unitfile.parser import load

from ..fleets.hollow_apps import route_of
from ..ports import free_ports
from ..waiting import until

_LOOPBACK = "127.0.0.1"
#: The open files that HAProxy needs besides one for each instance.
_OTHER_FILES = 2_000
_PATIENCE_S = 600.0


def _accept_checks(listener: socket.socket) -> None:
    with suppress(OSError):  # The listener was closed.
        while True:
            listener.accept()[0].close()


def _wanted(routes: int, instances: int, port: int) -> Wanted:
    servers = {
        route_of(f"app{first}"): frozenset(
            Server(short_digest(b"%d" % number), _LOOPBACK, port) for number in range(first, instances, routes)
        )
        for first in range(routes)
    }
    return Wanted(Layout(dict.fromkeys(servers, False)), servers, {}, shares_checks=True)


def _usage(pid: int) -> tuple[float, int]:
    """Return a process's own CPU seconds, and its resident MiB."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    ticks = int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK"), int(fields[21]) * resource.getpagesize() >> 20


def _next_worker(master: subprocess.Popen[bytes], log: IO[bytes], control: Control, previous: int) -> int:
    def answering() -> int:
        if master.poll() is not None:
            log.seek(0)
            raise SystemExit(f"HAProxy has ended: {log.read().decode()[-1000:]}")
        with suppress(ProxyError):
            worker = int(control.info().get("Pid", 0))
            return worker if previous != worker == control.processes().worker else 0
        return 0

    return until("a new worker of HAProxy", answering, _PATIENCE_S, look_s=0.2)


def measure(routes: int, instances: int) -> dict[str, float]:
    """Return the costs of writing the files, of HAProxy's check of them, and of a reload."""
    with ExitStack() as stack:
        credentials = Credentials(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="argosy-routes-"))))
        stack.callback(credentials.clear)
        listener = stack.enter_context(socket.create_server((_LOOPBACK, 0), backlog=socket.SOMAXCONN))
        threading.Thread(target=_accept_checks, args=(listener,), daemon=True).start()
        files = Files(credentials)
        driver = Driver(files, requirements.this_machine(*(Address(_LOOPBACK, port) for port in free_ports(2))))
        wanted = _wanted(routes, instances, listener.getsockname()[1])
        before = os.times()
        driver.prepare(wanted)
        after = os.times()

        variables = {"PATH": SEARCH_PATH, DIRECTORY_VARIABLE: str(files.directory)}
        command = load(UNIT, unit_file(()))[0].exec_start[0].expand(variables)
        log = stack.enter_context(tempfile.TemporaryFile())
        master = stack.enter_context(subprocess.Popen(command, env=variables, stdout=log, stderr=log))
        stack.callback(master.terminate)
        control = Control(files.directory)
        first = _next_worker(master, log, control, previous=0)
        started_s, _ = _usage(master.pid)
        control.begin_reload()
        worker_s, worker_mib = _usage(_next_worker(master, log, control, previous=first))
        return {
            "write_s": round(sum(after[:2]) - sum(before[:2]), 2),
            "check_s": round(sum(after[2:4]) - sum(before[2:4]), 2),
            "reload_s": round(_usage(master.pid)[0] - started_s + worker_s, 2),
            "worker_mib": worker_mib,
        }


def main() -> None:
    """Run the command."""
    parser = argparse.ArgumentParser(prog="python -m bench.held.proxy", description=__doc__)
    parser.add_argument("routes", type=int)
    parser.add_argument("instances", type=int, help="of all routes together")
    options = parser.parse_args()
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1] - _OTHER_FILES
    if options.routes < 1 or not 0 <= options.instances <= most:
        parser.error(f"use at least 1 route, and at most {most:,} instances, which is what 'ulimit -Hn' allows")
    print(json.dumps(measure(options.routes, options.instances)))


if __name__ == "__main__":
    main()
