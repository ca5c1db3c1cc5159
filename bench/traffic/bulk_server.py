"""Serves ``$PORT``: it reads any upload, and answers ``/N`` with N bytes."""

from __future__ import annotations

import os
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class _Handler(BaseHTTPRequestHandler):
    def _answer(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"] or 0))
        size = int(self.path[1:] or 1)
        self.wfile.write(f"HTTP/1.0 200 OK\r\nContent-Length: {size}\r\n\r\n".encode())
        self.wfile.write(bytes(size))

    do_GET = do_POST = _answer


if __name__ == "__main__":
    ThreadingHTTPServer(("", int(os.environ["PORT"])), _Handler).serve_forever()
