"""A guestbook that connects to PostgreSQL for each request, and repeats nothing."""

from __future__ import annotations

from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2


class Handler(BaseHTTPRequestHandler):
    """An error of the database ends the connection, which the visitor sees as 502."""

    def do_GET(self) -> None:
        """List all entries, or create their table."""
        if self.path == "/install":
            self._answer("CREATE TABLE IF NOT EXISTS entries (entry text); SELECT ''")
        else:
            self._answer("SELECT entry FROM entries")

    def do_POST(self) -> None:
        """Add an entry."""
        entry = self.rfile.read(int(self.headers["Content-Length"])).decode()
        self._answer("INSERT INTO entries VALUES (%s) RETURNING entry", entry)

    def _answer(self, statement: str, *values: str) -> None:
        with closing(psycopg2.connect("")) as connection, connection, connection.cursor() as cursor:
            cursor.execute(statement, values)
            body = "\n".join(entry for (entry,) in cursor).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8080), Handler).serve_forever()
