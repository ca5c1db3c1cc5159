"""``POST /NUMBER`` commits an entry, and ``GET /`` lists all entries."""

import json
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import psycopg2


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.execute("select number from entries")

    def do_POST(self):
        self.execute(f"insert into entries values ({int(self.path[1:])}) returning number")

    def execute(self, statement):
        password = Path("/run/secrets/password").read_text()
        try:
            link = psycopg2.connect(host="db", user="postgres", password=password, connect_timeout=5)
            with closing(link), link, link.cursor() as cursor:
                cursor.execute(f"create table if not exists entries (number integer); {statement}")
                numbers = [number for (number,) in cursor]
        except psycopg2.Error:
            self.send_error(500)
            return
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(numbers).encode())


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
