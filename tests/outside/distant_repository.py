"""A restic repository that is far away and has grown old, for tests and benchmarks."""

from __future__ import annotations

import hashlib
import json
import os
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import cache
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import cycle, islice
from pathlib import Path

import msgspec

from argosy.drivers.restic.salvage import MasterKey, seal


class RestServer(ThreadingHTTPServer):
    """Serves a directory on loopback with restic's REST protocol."""

    request_queue_size = 256

    def __init__(self, folder: Path) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.folder = folder
        self.address = f"rest:http://127.0.0.1:{self.server_port}/"
        #: The files of a repository never change, so each is measured once.
        self.size_of = cache(os.path.getsize)
        #: the seconds that each request takes
        self.delay_s = 0.0
        #: how often each snapshot was requested
        self.fetched: Counter[str] = Counter()
        #: Is called for each of those requests.  It may block, and returns whether to serve the snapshot.
        self.admit: Callable[[], bool] = lambda: True

    def handle_error(self, request: object, client_address: object) -> None:
        """Ignore the connections that restic drops when it is interrupted."""


class _Handler(BaseHTTPRequestHandler):
    server: RestServer
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    wbufsize = -1

    def _file(self) -> Path:
        kind, _, name = self.path.partition("?")[0].strip("/").partition("/")
        return self.server.folder.joinpath(kind, name[:2] if kind == "data" else "", name)

    def do_GET(self) -> None:
        file = self._file()
        if file.parent.name == "snapshots":
            self.server.fetched[file.name] += 1
            if not self.server.admit():
                return self._answer(HTTPStatus.SERVICE_UNAVAILABLE)
        if self.path.endswith("/"):
            names = ((folder, name) for folder, _, names in os.walk(file) for name in names if "." not in name)
            files = [{"name": name, "size": self.server.size_of(f"{folder}/{name}")} for folder, name in names]
            return self._answer(HTTPStatus.OK, json.dumps(files).encode())
        if not file.exists():
            return self._answer(HTTPStatus.NOT_FOUND)
        first, _, last = self.headers.get("Range", "0-").removeprefix("bytes=").partition("-")
        return self._answer(HTTPStatus.OK, file.read_bytes()[int(first) : int(last) + 1 if last else None])

    def do_HEAD(self) -> None:
        self.do_GET()

    def do_POST(self) -> None:
        if content := self.rfile.read(int(self.headers.get("Content-Length", 0))):
            draft = self._file().with_suffix(".draft")
            draft.parent.mkdir(parents=True, exist_ok=True)
            draft.write_bytes(content)
            draft.rename(self._file())
        self._answer(HTTPStatus.OK)

    def do_DELETE(self) -> None:
        self._file().unlink(missing_ok=True)
        self._answer(HTTPStatus.OK)

    def _answer(self, status: HTTPStatus, body: bytes = b"") -> None:
        time.sleep(self.server.delay_s)
        self.send_response_only(status)
        self.send_header("Content-Type", "application/vnd.x.restic.rest.v2")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)


@contextmanager
def serving(folder: Path) -> Iterator[RestServer]:
    """Serve a repository during the block."""
    with RestServer(folder) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server
        finally:
            server.shutdown()


def grow(folder: Path, password: str, total: int) -> None:
    """Bring a repository to so many snapshots, with copies of its present ones under the names of other volumes."""

    def restic(*arguments: str) -> bytes:
        command = ["restic", "--quiet", "--no-cache", "--no-lock", f"--repo={folder}", *arguments]
        return subprocess.check_output(command, env={**os.environ, "RESTIC_PASSWORD": password})

    key = msgspec.json.decode(restic("cat", "masterkey"), type=MasterKey)
    present = json.loads(restic("snapshots", "--json"))
    for number, original in enumerate(islice(cycle(present), total - len(present))):
        copy = {field: original.get(field) for field in ("time", "tree", "paths")}
        copy["hostname"] = f"other{number // 30}.data"
        copy["tags"] = [f"other-{tag}" for tag in original.get("tags", ())]  # as large, but without their meaning
        content = seal(json.dumps(copy).encode(), key)
        (folder / "snapshots" / hashlib.sha256(content).hexdigest()).write_bytes(content)
