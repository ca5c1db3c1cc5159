"""Answers the requests of :class:`argosy.drivers.ceph.helper.Helper`, one line of JSON each, until its input ends."""

from __future__ import annotations

import base64
import errno
import json
import os
import sys
import threading

import rados

from .folders import Folders
from .images import Images


class Commands:
    """Commands to Ceph's daemons; each returns its output in base64."""

    def __init__(self, cluster: rados.Rados) -> None:
        self._cluster = cluster

    def mon(self, command: str, data: str) -> str:
        """Ask the monitors."""
        return _output(*self._cluster.mon_command(command, data.encode()))

    def osd(self, number: int, command: str) -> str:
        """Ask one OSD."""
        return _output(*self._cluster.osd_command(number, command, b""))

    def pg(self, group: str, command: str) -> str:
        """Ask the primary OSD of a placement group."""
        return _output(*self._cluster.pg_command(group, command, b""))


def _output(status: int, output: bytes, complaint: str) -> str:
    if status < 0:
        raise OSError(-status, complaint or os.strerror(-status))
    return base64.b64encode(output).decode()


class Server:
    """Runs each request in a thread of its own, so that one that waits for a dead daemon delays no other."""

    def __init__(self, user: str, options: dict[str, str], pool: str, file_system: str) -> None:
        cluster = rados.Rados(rados_id=user, conf=options)
        cluster.connect()
        if options["fsid"].strip("0-") and cluster.get_fsid() != options["fsid"]:  # all zeros: not known yet
            raise OSError(errno.EINVAL, f"the monitors belong to the cluster {cluster.get_fsid()}")
        self._subjects = {
            "commands": Commands(cluster),
            "block": Images(cluster, pool),
            "shared": Folders(user, options, file_system),
        }
        self._writing = threading.Lock()

    def serve(self) -> None:
        """Return when the host process has ended."""
        for line in sys.stdin:
            threading.Thread(target=self._answer, args=json.loads(line), daemon=True).start()

    def _answer(self, number: int, subject: str, method: str, arguments: list[object]) -> None:
        try:
            line = json.dumps({"number": number, "value": getattr(self._subjects[subject], method)(*arguments)})
        except Exception as error:
            line = _failure(number, error)
        with self._writing:
            print(line, flush=True)


def _failure(number: int, error: Exception) -> str:
    text = error.strerror if isinstance(error, OSError) else str(error)
    return json.dumps({"number": number, "error": text or repr(error), "errno": abs(getattr(error, "errno", 0) or 0)})


if __name__ == "__main__":
    try:
        Server(*json.loads(sys.stdin.readline())).serve()
    except Exception as failure:
        print(_failure(0, failure), flush=True)
    finally:
        os._exit(0)  # an orderly shutdown would wait for the storage
