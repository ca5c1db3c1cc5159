"""The demo's own etcd, which keeps the cluster's log: one member, as Debian ships it."""

from __future__ import annotations

import http.client
import os
import shutil
import signal
import subprocess
import time
from pathlib import Path

from .engine import END_S_MAX, SEARCH_PATH, START_S_MAX

#: Its ports, to which the demo's port offset is added.
CLIENT = 2478
PEER = 2480


class EtcdFailed(Exception):
    """It is not installed, or did not start; the text says what to do."""


class DemoEtcd:
    """A process with its files in ``folder``."""

    def __init__(self, folder: Path, offset: int) -> None:
        program = shutil.which("etcd", path=SEARCH_PATH)
        if program is None:
            raise EtcdFailed("etcd is not installed; as root: apt-get install etcd-server")
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        self._port = CLIENT + offset
        client = f"http://127.0.0.1:{self._port}"
        peer = f"http://127.0.0.1:{PEER + offset}"
        command = [program, "--data-dir", str(folder / "data"), "--initial-cluster", f"default={peer}"]
        command += ["--listen-client-urls", client, "--advertise-client-urls", client]
        command += ["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]
        with open(folder / "etcd.log", "ab") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        deadline = time.monotonic() + START_S_MAX
        while not self._answers():
            if self._process.poll() is not None or time.monotonic() > deadline:
                self.end()
                raise EtcdFailed(f"etcd did not start; {folder}/etcd.log says why")
            time.sleep(0.1)

    @property
    def store(self) -> str:
        """How ``argosy start --store`` names it."""
        return f"etcd://127.0.0.1:{self._port}"

    def _answers(self) -> bool:
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=5)
        try:
            connection.request("GET", "/health")
            return connection.getresponse().status == 200
        except OSError, http.client.HTTPException:
            return False
        finally:
            connection.close()

    def pause(self, stop: bool) -> None:
        """Freeze or resume the process."""
        os.kill(self._process.pid, signal.SIGSTOP if stop else signal.SIGCONT)

    def end(self) -> None:
        """Stop it."""
        if self._process.poll() is None:
            self.pause(stop=False)
            self._process.terminate()
        try:
            self._process.wait(END_S_MAX)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
