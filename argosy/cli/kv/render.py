"""``argosy kv render``: keeps a file up to date with keys of the store, from a Jinja2 template.

The template reads keys with ``ls(prefix)``, ``get(key)`` and ``names(prefix)``.  When its text changes, a command
may check the new file, which then replaces the old one atomically, and another command tells the program that
uses it.  While the store does not answer, the file stays as it is.
"""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import time
import traceback
from pathlib import Path

import jinja2
import jinja2.sandbox

from kernel.util.atomic_file import AtomicFile

from ..session import FAILED, UNREACHABLE, USAGE, ClientSession, die, warn
from .keys import RETRY_S, ClosedKeysError, KeySource, Refusals, SourceError, keys_of
from .separate_watches import SeparateWatches

#: Seconds for which a revision below the last one seen is attributed to a host that is still replaying its log.
OLDER_S_MAX = 10.0
#: Seconds from one run of ``--exec`` to the next: HAProxy ignores a signal to reload while it is still reloading.
EXEC_PAUSE_S = 0.4


class RenderError(Exception):
    """The file is left as it is; the text says why."""


class Renderer:
    """One template and its file."""

    def __init__(self, source: KeySource, template: Path, out: Path) -> None:
        self._source = source
        self._separate_watches = SeparateWatches(source)
        self._out = out
        loader = jinja2.sandbox.SandboxedEnvironment(
            undefined=jinja2.StrictUndefined, keep_trailing_newline=True, autoescape=False
        )
        loader.globals["env"] = dict(os.environ)
        self._name = template
        try:
            self._template = loader.from_string(template.read_text())
        except jinja2.TemplateSyntaxError as error:
            raise RenderError(f"{template}:{error.lineno}: {error.message}") from None
        except (OSError, UnicodeDecodeError) as error:
            raise RenderError(f"{template}: {getattr(error, 'strerror', None) or 'not text in UTF-8'}") from None
        self._values: dict[str, dict[str, str]] = {}
        self.revision = 0
        self._older_since = 0.0

    def text(self) -> str:
        """Render from the keys as they are now."""
        seen: dict[str, dict[str, str]] = {}
        lowest: list[int] = []

        def listed(prefix: str) -> dict[str, str]:
            if not prefix.startswith("/"):
                raise ValueError(f"{prefix!r} is not a key that starts with /")
            if prefix not in seen:
                revision, seen[prefix] = self._source.read(prefix)
                lowest.append(revision)
            return seen[prefix]

        def ls(prefix: str) -> list[dict[str, str]]:
            base = prefix.rstrip("/") + "/"
            return [
                {"key": key, "name": key[len(base) :], "value": value}
                for key, value in sorted(listed(prefix).items())
                if key.startswith(base)
            ]

        def get(key: str, default: str | None = None) -> str | None:
            return listed(key).get(key, default)

        problem = ""
        try:
            text = self._template.render(ls=ls, get=get, names=lambda p: [i["name"] for i in ls(p)])
        except SourceError:
            raise
        except Exception as error:
            lines = [f.lineno for f in traceback.extract_tb(error.__traceback__) if f.filename == "<template>"]
            problem = f"{self._name}:{lines[-1] if lines else 0}: {error}"
        self._refuse_older(min(lowest, default=0))
        self._values = seen
        self.revision = min(lowest, default=0)
        if problem:
            raise RenderError(problem)
        return text

    def _refuse_older(self, revision: int) -> None:
        """Refuse a stale read: a host that has just restarted briefly serves old revisions."""
        if revision >= self.revision:
            self._older_since = 0.0
            return
        now = time.monotonic()
        self._older_since = self._older_since or now
        if now - self._older_since < OLDER_S_MAX:
            raise SourceError(
                f"the host is at revision {revision}, but the newer revision {self.revision} was already seen"
            )

    def update(self, check: str, execute: str) -> bool:
        """Write the file if its text has changed; returns whether it had.

        Raises :class:`SourceError`, or :class:`RenderError` when the file stays as it is.
        """
        text = self.text()
        try:
            if self._out.exists() and self._out.read_bytes() == text.encode():
                return False
            with AtomicFile(self._out) as file:
                file.write(text.encode())
                file.close()  # the check may execute it, which fails while it is open for writing
                if self._out.exists():
                    shutil.copymode(self._out, file.name)
                if check and _run(check.replace("{}", shlex.quote(file.name))) != 0:
                    raise RenderError(f"{self._out} is left as it is: the check failed")
        except OSError as error:
            raise RenderError(f"{error.filename}: {error.strerror}") from None
        if execute:
            _run(execute)
        return True

    def wait(self) -> None:
        """Wait until one of the prefixes that the template asked for changes."""
        prefixes = sorted(self._values)
        common = os.path.commonpath(prefixes) if len(prefixes) > 1 else "".join(prefixes) or "/"
        try:
            self._source.changes(common, True, self.revision + 1)
        except ClosedKeysError:  # The common prefix may include keys that the template does not read.
            self._separate_watches.wait(prefixes, self.revision + 1)


def _run(command: str) -> int:
    try:
        return subprocess.run(shlex.split(command), check=False).returncode
    except OSError as error:
        warn(f"{command}: {error.strerror}")
        return 127


def render(
    session: ClientSession, template: Path, out: Path, check: str, execute: str, once: bool, splay: float
) -> int:
    """Keep a file up to date; returns the exit status (0 at Ctrl-C, or how ``--once`` went)."""
    try:
        renderer = Renderer(keys_of(session), template, out)
    except RenderError as error:
        die(str(error), USAGE)
    deadline = time.monotonic() + session.timeout
    refusals = Refusals()
    while True:
        try:
            try:
                began = time.monotonic()
                if renderer.update(check, execute):
                    print(f"{out}: written at revision {renderer.revision}", flush=True)
                    if execute and not once:
                        time.sleep(max(0.0, began + EXEC_PAUSE_S - time.monotonic()))
            except RenderError as error:  # a later value may fix it
                warn(str(error))
                if once:
                    return FAILED
            if once:
                return 0
            refusals.forget()
            renderer.wait()
            if splay:
                time.sleep(splay)
        except SourceError as error:
            refusals.report(error)
            if once and time.monotonic() > deadline:
                if isinstance(error, ClosedKeysError):
                    return FAILED
                die(f"the store did not answer: {error}", UNREACHABLE)
            time.sleep(RETRY_S)
        except KeyboardInterrupt:
            return 0
