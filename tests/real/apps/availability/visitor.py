"""A visitor who keeps using the pinboard, and says how it fared."""

from __future__ import annotations

import socket
import threading
import uuid
from contextlib import closing
from enum import IntEnum
from http.client import HTTPConnection

from argosy.cli.demo.lab.network import in_network

from ....waiting import wait_until
from ...network.clients import FAILURES, post
from .servers import HOST

#: The page that writes to the database.
SIGN = "sign"
#: The page that needs no database.
ABOUT = "about"
#: The successive requests that must agree before the site counts as up or as down.
_STREAK = 4
_PAUSE_S = 0.4
_REQUEST_S = 30.0


class Outcome(IntEnum):
    """What a visitor gets while a fault lasts, from worst to best."""

    DOWN = 0
    #: The site returns by itself, after a failed request or a restart.
    RECOVERS = 1
    UNINTERRUPTED = 2


def visit(server, page=SIGN, host=HOST):
    """Request a page, and return its text, which changes whenever a service behind it restarts."""
    entry = uuid.uuid4().hex
    with closing(HTTPConnection(host)) as connection:
        with in_network(server.site.client.process):
            connection.sock = socket.create_connection((server.machine.address, server.port), _REQUEST_S)
        text = post(connection, f"/cgi-bin/{page}?{entry}")
    if page == SIGN:
        server.acknowledged.add(entry)
    return text


class Visitor:
    def __init__(self, server, page, host):
        self._visit = lambda: visit(server, page, host)
        #: The text or the error of each request.
        self.answers = [wait_until("the site to answer", self._visit)]
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()

    def await_service(self):
        """Wait until the site answers steadily, and return whether it has always done so."""
        self._await_streak("the site to answer", str)
        return Outcome.UNINTERRUPTED if len(set(self.answers)) == 1 else Outcome.RECOVERS

    def await_outage(self):
        """Wait until the site fails steadily."""
        self._await_streak("the site to be down", FAILURES)
        return Outcome.DOWN

    def _await_streak(self, what, kind):
        first = len(self.answers)

        def has_streak():
            latest = self.answers[first:][-_STREAK:]
            if not all(isinstance(answer, kind) for answer in latest):
                raise ValueError(latest)
            return len(latest) == _STREAK

        wait_until(what, has_streak)

    def _run(self):
        while not self._stop.wait(_PAUSE_S):
            try:
                self.answers.append(self._visit())
            except FAILURES as error:
                self.answers.append(error)
