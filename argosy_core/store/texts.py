"""Equal values that are kept once: the records of a template's instances, and of their placements, contain its text."""

from __future__ import annotations


class _Text:
    __slots__ = ("users", "value")

    def __init__(self, value: bytes) -> None:
        self.value = value
        self.users = 1


class Texts:
    """Values with the number of versions that have each."""

    def __init__(self) -> None:
        self._texts: dict[bytes, _Text] = {}
        #: The bytes that a copy for each version would take in addition.
        self.saved = 0

    def values(self) -> list[bytes]:
        """Each value once."""
        return list(self._texts)

    def find(self, value: bytes) -> bytes:
        """The object that is kept for a value; without one, the value itself."""
        text = self._texts.get(value)
        return value if text is None else text.value

    def add(self, value: bytes) -> bytes:
        """Count another version with a value; returns the object that they share."""
        text = self._texts.get(value)
        if text is None:
            self._texts[value] = _Text(value)
            return value
        text.users += 1
        self.saved += len(value)
        return text.value

    def remove(self, value: bytes) -> None:
        """The reverse of :meth:`add`."""
        text = self._texts[value]
        text.users -= 1
        if text.users:
            self.saved -= len(value)
        else:
            del self._texts[value]
