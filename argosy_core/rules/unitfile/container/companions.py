"""What a container's file takes from its directory: Quadlet's other files, and relative paths.

The client adds them to the unit's text, as it adds drop-ins, so the cluster stores nothing else.  The section [Volume]
of ``data.volume`` becomes [Volume data.volume], and the directory becomes ``X-Directory=`` in [Quadlet].
A ``.pod`` file is a unit as well; its containers take only their volumes from it.
"""

from __future__ import annotations

import csv
import io
import posixpath
import re
from collections.abc import Callable, Iterable
from urllib.parse import quote, unquote

from ..syntax import Setting
from . import mounts, podman_args, words
from .words import Findings, Word

#: The suffixes of the files, each with the name of its section.
KINDS = {".volume": "Volume", ".image": "Image", ".network": "Network", ".pod": "Pod", ".build": "Build"}
#: Those that are no units.
SUFFIXES = (".volume", ".image", ".network", ".build")
#: The sections that make a unit a container.
SECTIONS = ("Container", "Pod")
#: The maximum number of such files for one container.
FILES_MAX = 50
DIRECTORY_KEY = "X-Directory"
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.@-]*\.(volume|image|network|pod|build)")
_HEADER = re.compile(r"^[ \t]*\[([^\]\n]*)\][ \t\r]*$", re.MULTILINE)


def file_of(section: str) -> str:
    """The name of the file that a section was taken from; empty if it is the container's own."""
    name = section.partition(" ")[2]
    return name if name and is_file(name) else ""


def is_file(name: str) -> bool:
    """Whether this can be the name of a file beside a container's."""
    return _NAME.fullmatch(name) is not None


def embedded(name: str, text: str) -> str:
    """The text of such a file as a part of a container's, line for line.

    A last assignment, which changes nothing, shows that the file exists even if it has no other.
    """
    kind = KINDS[name[name.rindex(".") :]]
    return _HEADER.sub(lambda header: f"[{header[1]} {name}]", text) + f"\n\n[{kind} {name}]\nServiceName=\n"


def directory_part(directory: str) -> str:
    """The part of a container's text that names the directory of its file."""
    return f"[Quadlet]\n{DIRECTORY_KEY}={quote(directory)}\n"


def directory_of(settings: Iterable[Setting]) -> str:
    """The reverse of :func:`directory_part`; empty if there is none."""
    found = [s.value for s in settings if (s.section, s.key) == ("Quadlet", DIRECTORY_KEY)]
    return unquote(found[-1]) if found else ""


def user_of(name: str) -> str:
    """The text of the simplest container that uses this file."""
    if name.endswith((".image", ".build")):
        return f"[Container]\nImage={name}\n"
    line = f"Network={name}" if name.endswith(".network") else f"Volume={name}:/any"
    return f"[Container]\nImage=any\n{line}\n"


def volumes_of_pod(name: str, settings: Iterable[Setting]) -> list[Word]:
    """The words of ``Volume=`` in a ``.pod`` file; what is wrong with the file is reported for its own unit."""
    own = (setting for setting in settings if setting.section == f"Pod {name}")
    given = podman_args.translated(words.of_section(own, Findings()), Findings())
    return [word for word in given if word.key == "Volume"]


def needs(settings: list[Setting]) -> tuple[list[str], bool]:
    """The files that a unit names and does not contain yet, and whether it needs its directory."""
    files: dict[str, None] = {}
    paths: list[str] = []

    def note_file(name: str) -> str:
        files[name] = None
        return name

    def note_path(path: str) -> str:
        paths.append(path)
        return path

    given = words.of_section((s for s in settings if s.section in SECTIONS), Findings())
    of_pod = [volume for word in given if word.key == "Pod" for volume in volumes_of_pod(word.text, settings)]
    for word in podman_args.translated(given + of_pod, Findings()):
        if word.key == "Pod" or (word.key == "Network" and network_file(word)):
            note_file(word.text.partition(":")[0])
        try:
            resolved(word, note_file, note_path)
        except ValueError:
            continue  # the parser reports it
    contained = {file_of(setting.section) for setting in settings}
    missing = [name for name in files if _NAME.fullmatch(name) and name not in contained]
    return missing, bool(paths) and not directory_of(settings)


def network_file(word: Word) -> str:
    """The file that a word of ``Network=`` names; empty if it names none."""
    name = word.text.partition(":")[0]
    return name if name.endswith(".network") and is_file(name) else ""


def resolved(word: Word, of_file: Callable[[str], str], of_path: Callable[[str], str]) -> str:
    """A word with the name of a file or a relative path in it replaced; raises ``ValueError``.

    As in Quadlet, this precedes specifiers and variables.
    """

    def source(text: str) -> str:
        return of_path(text) if text.startswith(".") else of_file(text) if text.endswith(".volume") else text

    text = word.text
    if word.key == "Image" and text.endswith((".image", ".build")):
        return of_file(text)
    if word.key == "EnvironmentFile":
        path = text.removeprefix("-")
        return text if re.match(r"/|%[^%]", path) else text.removesuffix(path) + of_path(path)
    if word.key == "Volume" and ":" in text:
        first, _, rest = text.partition(":")
        return f"{source(first)}:{rest}"
    if word.key == "Mount":
        options = (option.partition("=") for option in mounts.fields(text))
        line = io.StringIO()
        csv.writer(line, lineterminator="").writerow(
            key + equals + (source(value) if key in ("src", "source") else value) for key, equals, value in options
        )
        return line.getvalue()
    return text


def below(directory: str, path: str) -> str:
    """A relative path made absolute, as a word whose specifiers and variables are yet to be replaced."""
    if not directory.startswith("/"):
        raise ValueError(f"{path!r} is relative to the unit's file, whose directory is unknown; use an absolute path")
    return posixpath.normpath(posixpath.join(directory.replace("%", "%%").replace("$", "$$"), path))
