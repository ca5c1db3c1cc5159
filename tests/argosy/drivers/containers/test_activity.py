"""What ``/proc`` shows of a start. A process beside it, as a health check is, leaves no trace."""

from __future__ import annotations

import os
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from argosy.drivers.containers.access.activity import measure
from argosy.drivers.units import listeners

from ....waiting import wait_until

PROGRAM = """
import socket, sys, time
server = socket.create_server(("127.0.0.1", 0))
database = socket.create_connection(("127.0.0.1", int(sys.argv[1])))
time.sleep(0.05)
database.sendall(b"statement")
print(server.getsockname()[1], flush=True)
sys.stdin.read()
"""
UNIX_CLIENT = """
import os, socket, sys
pair = socket.socketpair()
database = socket.socket(socket.AF_UNIX)
database.connect(sys.argv[1])
database.sendall(b"%d" % os.fstat(database.fileno()).st_ino)
sys.stdin.read()
"""


@contextmanager
def starting_program(database):
    """Yield the id of a process that has a connection, and the port on which it listens without accepting."""
    argv = [sys.executable, "-c", PROGRAM, str(database.getsockname()[1])]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        yield process.pid, int(process.stdout.readline())


def test_only_the_programs_own_processes_and_connections_count() -> None:
    with socket.create_server(("127.0.0.1", 0)) as database, starting_program(database) as (pid, _):
        before = measure(pid)
        with socket.create_connection(database.getsockname()):
            during = measure(pid)
    assert len(before.connections) == 1 and during.connections == before.connections
    assert during.cpu_s.keys() == {pid}


@pytest.mark.skipif(os.geteuid() != 0, reason="it enters a network namespace")
def test_a_connection_that_awaits_an_answer_is_not_idle() -> None:
    with socket.create_server(("127.0.0.1", 0)) as database, starting_program(database) as (pid, _):
        wait_until("the statement", lambda: measure(pid).awaiting)
        with database.accept()[0] as connection:
            connection.sendall(b"done")
            found = wait_until("the answer", lambda: not (activity := measure(pid)).awaiting and activity)
    assert list(found.exchanges.values()) == [(1, 1)]


@pytest.mark.skipif(os.geteuid() != 0, reason="it enters a network namespace")
def test_a_unix_connection_counts_but_a_pair_of_sockets_does_not(tmp_path) -> None:
    path = str(tmp_path / "a socket")
    with socket.socket(socket.AF_UNIX) as database:
        database.bind(path)
        database.listen()
        argv = [sys.executable, "-c", UNIX_CLIENT, path]
        with subprocess.Popen(argv, stdin=subprocess.PIPE) as process, database.accept()[0] as connection:
            inode = connection.recv(100).decode()
            assert measure(process.pid).connections == {inode}


def test_a_port_on_which_connections_queue_up_does_not_accept_them() -> None:
    with socket.create_server(("127.0.0.1", 0)) as database, starting_program(database) as (pid, port):
        assert measure(pid).accepting == (port,)
        with socket.create_connection(("127.0.0.1", port)):
            wait_until("the queue to show", lambda: not measure(pid).accepting)


def test_a_look_reads_each_of_the_kernels_slow_tables_once(mocker) -> None:
    read = mocker.spy(listeners, "_rows")
    with socket.create_server(("127.0.0.1", 0)) as database, starting_program(database) as (pid, _):
        measure(pid)
    assert [call.args[0] for call in read.call_args_list] == ["tcp", "tcp6"]
