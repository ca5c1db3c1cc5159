"""Lists the writable mounts of local files and folders, and stores the choices of ``--keep-live``.

The client compares their content with the live release: see ``argosy_core/rules/files/local_changes.py``.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from ...apps.choices import Choice, Kind
from ...apps.local_mounts import DECLARATION, OPTION, LocalMount, keep_live
from ...apps.project import ProjectError, scoped
from ...files.local_changes import Policy
from ...unitfile import parser, syntax
from ...unitfile.directives import files
from ..context import Context, Unit
from ..source import Kind as DiskKind
lazy from ...apps.confinement import sample_of


class MissingFileError(ProjectError):
    """A mounted file is missing. The project may still be translated against a live release that has the file."""

    def __init__(self, message: str, application: str) -> None:
        super().__init__(message)
        self.application = application


class LocalMounts:
    """Collects the mounts while the services are translated."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._stored = context.source.deployed.choices if context.source.deployed is not None else []
        self._found: dict[Choice, tuple[LocalMount, Unit]] = {}
        #: Whether a path is refused as missing that the live release might have as a file.
        self.lacks_file = False

    def add(self, unit: Unit, path: str, shown: str, volume: str, is_declared: bool) -> None:
        """Note that a unit gets the local version of a writable file or folder."""
        context = self._context
        choice = keep_live(shown)
        policy = Policy.KEEP_LIVE if self._is_chosen(choice) else Policy.ASK
        volume = scoped(context.application, volume) if volume else ""
        mount = LocalMount(shown, self._source(path), volume, Policy.SHIP if is_declared else policy)
        self._found.setdefault(choice, (mount, unit))

    def finish(self) -> list[LocalMount]:
        """Record each choice in one unit, drop those that no longer apply, and return the mounts."""
        context = self._context
        for choice in (choice for choice in context.source.choices if choice.kind == Kind.LIVE_FILES):
            mount, unit = self._found.get(choice, (None, None))
            if mount is not None and unit is not None and mount.policy is Policy.KEEP_LIVE:
                unit.record(choice)
                continue
            known = ", ".join(sorted(one.shown for one, _ in self._found.values())) or "none"
            obstacle = f"it is no writable mount that gets your edits; the project has {known}"
            if mount is not None:
                obstacle = f"the mount has '{DECLARATION}'"
            if choice in self._stored:
                context.dropped_choices.append(choice.key)
                context.report.note((OPTION,), f"is forgotten for {choice.subject}: {obstacle}")
            else:
                context.report.refuse((OPTION,), f"{choice.subject[:200]!r}: {obstacle}")
        return [mount for mount, _ in self._found.values()]

    def is_absent_file(self, path: str, kind: DiskKind) -> bool:
        """Whether this checkout lacks what the live release has as a single writable file.

        In the place of a missing file, a local run of Docker leaves an empty folder.
        """
        if kind not in (DiskKind.MISSING, DiskKind.EMPTY_FOLDER):
            return False
        return any(files.mount_of(value) == files.WRITABLE for _, _, value in self._live_lines(path))

    def repeat_live_file(self, unit: Unit, origin: str, path: str, target: str, is_read_only: bool) -> bool:
        """Mount a file that this checkout lacks exactly as the live release does. Return whether that has it."""
        own_name = f"{self._context.application}-{unit.file.removesuffix('.container')}.service"
        for name, text, value in sorted(self._live_lines(path), key=lambda line: line[0] != own_name):
            shipped = files.parse(self._source(path), files.options_of(value).replace("%%", "%"))
            if shipped.target == target and bool(shipped.mount) != is_read_only:
                unit.text.add_verbatim(origin, "X-Argosy.File", value)
                container = parser.load_shared(sample_of(name), text).container
                keys = container.private_keys if container is not None else []
                unit.private_keys |= {key: origin for key in keys if key.path == target}
                return True
        return False

    @contextmanager
    def naming_missing_files(self) -> Iterator[None]:
        """Turn a refusal into :class:`MissingFileError` if the live release could have prevented a part of it."""
        try:
            yield
        except ProjectError as error:
            if self.lacks_file:
                raise MissingFileError(str(error), self._context.application) from None
            raise

    def _is_chosen(self, choice: Choice) -> bool:
        """A choice also holds if only a service whose profile is off records it, and the translation thus lacks it."""
        source = self._context.source
        return choice in source.choices or (choice in self._stored and choice.key not in source.removed_choices)

    def _source(self, path: str) -> str:
        return posixpath.normpath(self._context.relative(path))

    def _live_lines(self, path: str) -> list[tuple[str, str, str]]:
        """Return the name and the text of each live unit that has a path, with the value of its ``File=``."""
        deployed = self._context.source.deployed
        found = []
        for name, text in deployed.texts.items() if deployed is not None else ():
            for setting in syntax.read("", text).settings:
                with suppress(ValueError):  # An empty value resets the list.
                    if setting.key == "File" and files.source_of(setting.value) == self._source(path):
                        found.append((name, text, setting.value))
        return found
