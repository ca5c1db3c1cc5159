"""Declares the first version of a key or an option, in the table that has its parser.

A host refuses a unit file with anything that it does not know, and a leader that cannot read a unit stops it.  So every
addition is written as ``since("0.12.0", "Key")``, and ``first_versions.py`` finds the version that a file needs.
At the next release, the declaration goes: the hosts that lack the key can no longer be in the cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator


class Name(str):
    """The name of a key or an option.  ``additions``: versions, each with a test for the values that need it."""

    additions: tuple[tuple[str, Callable[[str], object] | None], ...]

    def versions(self, value: str) -> Iterator[str]:
        """The versions that a host must have to read this value."""
        return (version for version, when in self.additions if when is None or when(value))


def since(version: str, name: str, when: Callable[[str], object] | None = None) -> Name:
    """A name that earlier versions refuse; with ``when``, only with the values that pass this test.  Calls may nest."""
    declared = Name(name)
    declared.additions = (*(name.additions if isinstance(name, Name) else ()), (version, when))
    return declared
