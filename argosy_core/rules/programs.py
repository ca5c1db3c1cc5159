"""The supported versions of the outside programs that hosts run, for ``machine add``, ``doctor`` and the manual."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple


class Program(NamedTuple):
    """A program and its supported versions, from ``first`` up to, but not including, ``beyond``."""

    name: str
    command: tuple[str, ...]  # prints its version as the first number with a dot
    needed_for: str
    first: str
    beyond: str  # empty if no later version is known to differ
    tested: str
    otherwise: str  # what another version causes, and the remedy

    @property
    def supported(self) -> str:
        """The range in words."""
        return f"{self.first} or later" + (f", before {self.beyond}" if self.beyond else "")

    def problem(self, version: str) -> str:
        """Why a version is not supported; empty if it is, or if it is unknown."""
        found = _numbers(version)
        if not found or (found >= _numbers(self.first) and (not self.beyond or found < _numbers(self.beyond))):
            return ""
        return f"{self.name} {version} is not supported, only {self.supported}: {self.otherwise}"


DOCKER = Program(
    name="Docker",
    command=("dockerd", "--version"),
    needed_for="containers",
    first="20.10",
    beyond="",
    tested="20.10, 26.1 and 28.5",
    otherwise="containers may fail to start; install a later engine",
)
HAPROXY = Program(
    name="HAProxy",
    command=("haproxy", "-v"),
    needed_for="the ingress",
    first="2.6",
    beyond="",
    tested="2.6, 3.0 and 3.2",
    otherwise="the ingress does not start; install a later one, as Debian 12 and Ubuntu 24.04 have, or limit "
    "the ingress to other machines with 'argosy ingress enable --machine-metadata KEY=VALUE'",
)
LEGO = Program(
    name="lego",
    command=("lego", "--version"),
    needed_for="wildcard certificates",
    first="4.0",
    beyond="5.0",
    tested="4.9",
    otherwise="no wildcard certificate is ordered; install version 4 as /usr/local/bin/lego",
)
RESTIC = Program(
    name="restic",
    command=("restic", "version"),
    needed_for="backups",
    first="0.14",
    beyond="",
    tested="0.14 and 0.18",
    otherwise="the cluster creates repositories without compression, so that this restic can read them too; "
    "install a later one as /usr/local/bin/restic",
)
E2FSPROGS = Program(
    name="e2fsprogs",
    command=("mke2fs", "-V"),
    needed_for="replicated volumes",
    first="1.43",
    beyond="",
    tested="1.46 and 1.47",
    otherwise="it cannot create or repair their file systems; install a later one",
)
#: Where the package has its own restic, which hosts prefer, below Python's prefix.
OWN_RESTIC = "bin/restic"
PROGRAMS = (DOCKER, HAPROXY, LEGO, RESTIC, E2FSPROGS)


def version_in(output: str) -> str:
    """The version in what a program's ``command`` has printed; empty if there is none, as for a build called dev."""
    found = re.search(r"(?<![\w.])v?(\d{1,6}(?:\.\d{1,6}){1,2})", output.partition("\n")[0])
    return found[1] if found else ""


def unsupported(versions: Mapping[str, str]) -> Iterator[tuple[Program, str]]:
    """The programs with an unsupported version, each with the problem; ``versions``: by name."""
    for program in PROGRAMS:
        if problem := program.problem(versions.get(program.name, "")):
            yield program, problem


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split("."))) if version and version_in(version) == version else ()
