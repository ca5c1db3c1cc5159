"""Runs in containers: ``clerk.py [STORE]`` keeps that store in /data, and reaches the others by their names.

A request is a line of JSON, ``[STORE, METHOD, ARGUMENT...]``, and its answer ``[ERROR, VALUE]``.
"""

import json
import socket
import socketserver
import sqlite3
import sys
import time
from contextlib import closing
from pathlib import Path

PORT = 7100
#: A silent machine is given up after this time; a server that waits for its disk is not.
SILENCE_MS = 500
STARTED = time.time()
DATA = Path("/data")


def _connect(host: str, port: int) -> socket.socket:
    link = socket.create_connection((host, port), SILENCE_MS / 1000)
    link.settimeout(None)
    link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in ((socket.TCP_KEEPIDLE, 1), (socket.TCP_KEEPINTVL, 1), (socket.TCP_USER_TIMEOUT, SILENCE_MS)):
        link.setsockopt(socket.IPPROTO_TCP, option, value)
    return link


class Store:
    """One connection to a set of entries, each of which has a batch and a number."""

    def call(self, method: str, *arguments: int) -> object:
        """Answer a request."""
        return getattr(self, method)(*arguments)

    def close(self) -> None:
        """End the connection."""


class Database(Store):
    """Each statement is a transaction."""

    def __init__(self, name: str) -> None:
        if name == "postgres":
            import psycopg2

            silence = {"tcp_user_timeout": SILENCE_MS, "keepalives_idle": 1, "keepalives_interval": 1}
            self._link = psycopg2.connect(host=name, user="postgres", password="only-for-tests", **silence)
            self._link.autocommit = True
            started = "extract(epoch from pg_postmaster_start_time())"
            self._check = "create extension if not exists amcheck; select bt_index_check('entries_pkey', true), 'ok'"
        elif name == "mariadb":
            import pymysql

            self._link = pymysql.connect(user="root", database="test", autocommit=True, defer_connect=True)
            self._link.connect(_connect(name, 3306))
            started, self._check = "uuid_short() >> 24 & 0xffffffff", "check table entries extended"
        else:
            self._link = sqlite3.connect(DATA / "db", timeout=60, isolation_level=None)
            self._run("pragma journal_mode=wal")
            self._run("pragma synchronous=normal")
            started, self._check = str(STARTED), "pragma integrity_check"
        self._started = float(self._run(f"select {started}")[0])

    def _run(self, statement: str) -> list:
        with closing(self._link.cursor()) as cursor:
            cursor.execute(statement)
            return [row[-1] for row in cursor.fetchall()] if cursor.description else []

    def create(self) -> None:
        """Prepare for the first entry."""
        self._run("create table if not exists entries (batch integer, number integer, primary key (batch, number))")

    def write(self, batch: int, number: int) -> float:
        """Add an entry; returns when its server has started."""
        self._run(f"insert into entries values ({batch:d}, {number:d})")
        return self._started

    def read(self, batch: int) -> list[int]:
        """The numbers in a batch."""
        return self._run(f"select number from entries where batch = {batch:d}")

    def damage(self) -> list[str]:
        """What the database's own check finds."""
        return [line for line in self._run(self._check) if line.lower() != "ok"]

    def close(self) -> None:
        """End the connection."""
        self._link.close()


class Uploads(Store):
    """A file for each entry.  Like most applications, it never syncs."""

    def write(self, batch: int, number: int) -> float:
        """Add an entry.  All replicas may write, so they count as one server."""
        (DATA / str(batch)).mkdir(exist_ok=True)
        (DATA / f"{batch}/{number}").write_text(str(number) * 1000)
        return 0.0

    def read(self, batch: int) -> list[int]:
        """The numbers of the complete files in a batch."""
        return [int(file.name) for file in (DATA / str(batch)).iterdir() if file.read_text() == file.name * 1000]


class Remote(Store):
    """A store that another clerk keeps."""

    def __init__(self, name: str) -> None:
        self._name = name
        with _connect(name, PORT) as link:
            self._lines = link.makefile("rw")

    def call(self, method: str, *arguments: int) -> object:
        """Pass a request on."""
        print(json.dumps([self._name, method, *arguments]), file=self._lines, flush=True)
        error, value = json.loads(self._lines.readline())
        if error:
            raise OSError(error)
        return value

    def close(self) -> None:
        """End the connection."""
        self._lines.close()


def _open(name: str) -> Store:
    if name in ("sqlite", "uploads") and name not in sys.argv:
        return Remote(name)
    return Uploads() if name == "uploads" else Database(name)


class Session(socketserver.StreamRequestHandler):
    """The requests of one client to one store."""

    def handle(self) -> None:
        """Answer until the first error."""
        store = None
        try:
            for name, *request in map(json.loads, self.rfile):
                store = store or _open(name)
                self._answer("", store.call(*request))
        except Exception as error:
            self._answer(repr(error), None)
        finally:
            if store:
                store.close()

    def _answer(self, error: str, value: object) -> None:
        self.wfile.write(json.dumps([error, value]).encode() + b"\n")


if __name__ == "__main__":
    socketserver.ThreadingTCPServer(("", PORT), Session).serve_forever()
