"""A registry of images on loopback, with one image of busybox."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import platform
import tarfile
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .engine import BUSYBOX

_MANIFEST = "application/vnd.docker.distribution.manifest.v2+json"
_CONFIG = "application/vnd.docker.container.image.v1+json"
_LAYER = "application/vnd.docker.image.rootfs.diff.tar.gzip"
_LIMITED = b'{"errors": [{"code": "TOOMANYREQUESTS", "message": "pull rate limit reached"}]}'
_PART_BYTES = 256 * 1024
_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def _digest(data: bytes) -> str:
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


class Layer:
    """A tar archive, as a registry stores it."""

    def __init__(self, tar: bytes, level: int = 1) -> None:
        self.diff_id, self.packed = _digest(tar), gzip.compress(tar, level)


class Registry(ThreadingHTTPServer):
    """Has ``box:2`` and what is published; says ``manifest unknown`` of every other image."""

    daemon_threads = True

    def __init__(self, volumes: tuple[str, ...] = (), port: int = 0) -> None:
        super().__init__(("127.0.0.1", port), _Handler)
        self.host = f"127.0.0.1:{self.server_port}"
        #: the speed of a download; 0 for no limit
        self.bytes_per_s = 0.0
        #: Whether it answers requests for any part of an image with status 429. Refusing manifests would not be enough:
        #: an engine keeps that of a removed image until its next garbage collection, and then asks only for the blobs.
        self.is_limited = False
        layer = io.BytesIO()
        with tarfile.open(fileobj=layer, mode="w") as tar:
            tar.add(BUSYBOX.resolve(), "bin/busybox")
            link = tarfile.TarInfo("bin/sleep")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            tar.addfile(link)
        #: by path: the kind of the content, and the content
        self.served = {"/v2/": ("application/json", b"{}")}
        self.busybox = Layer(layer.getvalue())
        self.publish("box:2", [self.busybox], {"Env": ["PATH=/bin"], "Volumes": {path: {} for path in volumes}})

    def publish(self, image: str, layers: list[Layer], settings: dict[str, object]) -> None:
        """Add an image, and point its tag to it."""
        name, tag = image.split(":")
        about = {
            "architecture": _ARCHITECTURES[platform.machine()],
            "os": "linux",
            "config": settings,
            "rootfs": {"type": "layers", "diff_ids": [layer.diff_id for layer in layers]},
        }
        config, parts = json.dumps(about).encode(), []
        for kind, data in ((_CONFIG, config), *((_LAYER, layer.packed) for layer in layers)):
            parts.append({"mediaType": kind, "size": len(data), "digest": (digest := _digest(data))})
            self.served[f"/v2/{name}/blobs/{digest}"] = "application/octet-stream", data
        manifest = json.dumps(
            {"schemaVersion": 2, "mediaType": _MANIFEST, "config": parts[0], "layers": parts[1:]}
        ).encode()
        for reference in (tag, _digest(manifest)):
            self.served[f"/v2/{name}/manifests/{reference}"] = _MANIFEST, manifest


class _Handler(BaseHTTPRequestHandler):
    server: Registry

    def handle(self) -> None:
        """The containerd store tries TLS first, and falls back only if it gets a status line."""
        if self.rfile.peek(1).startswith(b"\x16"):
            self.wfile.write(b"HTTP/1.0 400 Bad Request\r\n\r\n")
        else:
            super().handle()

    def do_GET(self) -> None:
        unknown = b'{"errors": [{"code": "MANIFEST_UNKNOWN", "message": "manifest unknown"}]}'
        kind, data = self.server.served.get(self.path, ("application/json", unknown))
        status = 200 if self.path in self.server.served else 404
        if self.server.is_limited and self.path != "/v2/":
            status = 429
            kind = "application/json"
            data = _LIMITED
        self.send_response(status)
        self.send_header("Docker-Distribution-Api-Version", "registry/2.0")
        self.send_header("Docker-Content-Digest", _digest(data))
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(data)))
        self.end_headers()
        if self.command == "GET":
            self._send(data)

    def _send(self, data: bytes) -> None:
        begun = time.monotonic()
        for offset in range(0, len(data), _PART_BYTES):
            if self.server.bytes_per_s:
                time.sleep(max(0.0, begun + offset / self.server.bytes_per_s - time.monotonic()))
            self.wfile.write(data[offset : offset + _PART_BYTES])

    do_HEAD = do_GET

    def log_message(self, *_: object) -> None:
        """Log nothing."""
