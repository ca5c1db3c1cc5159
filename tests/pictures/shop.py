"""The programs of the application in the pictures: ``shop.py web``, ``db``, ``worker`` or ``migrate RELEASE``.

``shop.py visit PORT HOST PAUSE`` plays its visitors.
"""

import math
import os
import random
import sys
import threading
import time
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

MIB = 1024 * 1024


class Healthy(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path != "/health":
            time.sleep(random.lognormvariate(-3.8, 0.7))
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


def work(seconds: float) -> None:
    """Use some CPU time, in waves."""
    end = time.process_time() + seconds * (1.2 + math.sin(time.time() / 25)) * random.uniform(0.7, 1.3)
    while time.process_time() < end:
        pass


def web() -> None:
    server = ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Healthy)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    print(f"listening on port {server.server_port}")
    while True:
        work(0.01)
        request = random.choice(["GET /", "GET /cart", f"GET /products/{random.randrange(900)}", "POST /checkout"])
        print(f"{request} 200 in {random.randrange(3, 90)} ms")
        time.sleep(random.uniform(1, 3))


def db() -> None:
    Path(os.environ["STATE_DIRECTORY"], "orders").write_text("none yet")
    print("ready to accept connections")
    while True:
        time.sleep(30)
        print(f"checkpoint complete: wrote {random.randrange(400)} buffers")


def worker() -> None:
    """Leaks memory until it is killed."""
    cache = []
    while True:
        work(0.02)
        cache.append(b"x" * MIB)
        print(f"resized image {random.randrange(9000)}; {len(cache)} are cached")
        time.sleep(1.5)


def migrate(release: str) -> None:
    print(f"applying 004{release}_orders.sql")
    if release == "3":
        print('ERROR: column "currency" of relation "orders" contains null values')
        sys.exit("rolled back 0043_orders.sql")


def visit(port: str, host: str, pause_s: str) -> None:
    """Send requests to the ingress on loopback, in waves."""
    while True:
        with suppress(OSError, HTTPException), closing(HTTPConnection("127.0.0.1", int(port), timeout=5)) as connection:
            connection.request("GET", "/", headers={"Host": host})
            connection.getresponse()
        time.sleep(random.expovariate(1.6 + math.sin(time.time() / 70 + len(host))) * float(pause_s))


if __name__ == "__main__":
    {"web": web, "db": db, "worker": worker, "migrate": migrate, "visit": visit}[sys.argv[1]](*sys.argv[2:])
