"""A service as its author has written it, before Compose has replaced the variables.  Pure."""

from __future__ import annotations

from contextlib import suppress

from msgspec import Struct


class WrittenService(Struct, frozen=True):
    """What the Compose files have for one service, after they have been merged."""

    #: A variable without a value is None, and takes the one that Compose has.
    environment: dict[str, str | None] = {}
    #: The lines of its environment files that refer to other variables, by name.
    from_env_files: dict[str, str] = {}
    #: Its optional environment files that do not exist.
    missing_env_files: list[str] = []
    #: By key of the service, all strings at any depth below it.
    texts: dict[str, list[str]] = {}

    def states(self, name: str, value: str) -> bool:
        """Return whether ``environment`` gives a variable this value literally."""
        written = self.environment.get(name)
        return written is not None and _is_same(written.replace("$$", "$"), value)

    def contains(self, value: str) -> bool:
        """Return whether a value can be read anywhere in the service's definition."""
        return any(value in text.replace("$$", "$") for texts in self.texts.values() for text in texts)


def _is_same(written: str, value: str) -> bool:
    """Compose prints booleans and numbers in a form of its own, such as ``1.5`` for ``1.50``."""
    if written == value or (value in ("true", "false") and written.lower() == value):
        return True
    with suppress(ValueError):
        return float(written) == float(value)
    return False
