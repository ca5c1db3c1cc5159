"""Executes the calls of the console's page, in threads, because the client of a cluster blocks."""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Callable
from queue import SimpleQueue

import msgspec

from actors.operator.command import Command
from actors.operator.verb import is_unknown_verb
from actors.operator.verbs import access as access_verbs
from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs.access import Caller
from argosy.control.seen import confirmed, split
from argosy.gateway import page_calls
from argosy.gateway.page_calls import Reply
from argosy_core.rules.version import VERSION
from kernel.errors import ArgosyError, CodedError

from . import allowed
from .links import Links

logger = logging.getLogger("argosy.console")

#: Calls that are executed at once, and that may be under way or wait.
THREADS = 8
CALLS_MAX = 64


class _Status(msgspec.Struct):
    name: str


class Calls:
    """What the page asks of the cluster.  Use it from the event loop; answers arrive there."""

    def __init__(self, links: Links, context: str) -> None:
        """``context``: the file or the endpoint that the console was started with, for display."""
        self._links = links
        self._context = context
        self._jobs: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._open = 0
        self._threads = 0

    def session(self, then: Callable[[Reply], None]) -> None:
        """Who the caller is, and which verbs the role allows."""
        self._submit(self._session, then)

    def call(self, body: bytes, then: Callable[[Reply], None]) -> None:
        """Execute the verb in a request's body."""
        self._submit(lambda: self._execute(page_calls.read_call(body)), then)

    def _session(self) -> object:
        verbs = sorted(allowed.VIEWS | allowed.ACTIONS)
        caller = msgspec.convert(self._links.view(access_verbs.WHOAMI(verbs)), Caller)
        name = msgspec.convert(self._links.view(cluster_verbs.STATUS()), _Status).name
        return {**msgspec.structs.asdict(caller), "cluster": name, "context": self._context, "version": VERSION}

    def _execute(self, command: Command) -> object:
        command, seen = split(command)
        allowed.check(command, seen)
        try:
            if seen:
                command = confirmed(command, seen, self._links.view)
            return self._links.view(command) if command.verb in allowed.VIEWS else self._links.act(command)
        except ArgosyError as error:
            if is_unknown_verb(error):
                raise CodedError("too_old", f"this needs Argosy {VERSION} on the voters: {error}") from None
            raise

    def _submit(self, work: Callable[[], object], then: Callable[[Reply], None]) -> None:
        if self._open >= CALLS_MAX:
            then(page_calls.failure(CodedError("overloaded", f"calls_max: {CALLS_MAX} calls wait for the cluster")))
            return
        loop = asyncio.get_running_loop()

        def finish(reply: Reply) -> None:
            self._open -= 1
            then(reply)

        def job() -> None:
            reply = _reply_of(work)
            try:
                loop.call_soon_threadsafe(finish, reply)
            except RuntimeError:
                pass  # the console has ended

        self._open += 1
        self._jobs.put(job)
        if self._threads < min(self._open, THREADS):
            self._threads += 1
            threading.Thread(target=self._work, daemon=True).start()  # unlike an executor's, it does not delay Ctrl-C

    def _work(self) -> None:
        while True:
            self._jobs.get()()


def _reply_of(work: Callable[[], object]) -> Reply:
    try:
        return page_calls.result(work())
    except Exception as error:
        if not isinstance(error, ArgosyError):
            logger.exception("a call of the page has failed")
        return page_calls.failure(error)
