"""Unit names: their syntax, templates and instances, and ranges."""

from __future__ import annotations

import re
from functools import lru_cache
from sys import intern

from msgspec import Struct

#: Longest unit name, in characters (fleet's limit).
NAME_CHARS_MAX = 256
#: The maximum number of names that one range expands to.
RANGE_NAMES_MAX = 10_000
#: The longest text with ranges, in characters, and the maximum number of ranges in it.
PATTERN_CHARS_MAX = 4_096
RANGES_MAX = 8
#: The size of the cache of parsed names: a command parses each of up to 10,000 names a dozen times.
PARSED_MAX = 16_384
SUFFIXES = (".service", ".timer")
FILE_SUFFIXES = (*SUFFIXES, ".container", ".pod")
#: Unit types of systemd and Podman that are not supported; a pod is a service, as Quadlet makes it one.
_FOREIGN = "socket path device mount automount swap slice scope target pod volume network kube build image"
FOREIGN = tuple(f".{kind}" for kind in _FOREIGN.split())
#: Why Quadlet's other files are no units.
_OF_QUADLET = {
    ".volume": "a .volume file is a part of the containers that name it in Volume=",
    ".image": "an .image file is a part of the containers that name it in Image=",
    ".network": "a .network file is a part of the containers that name it in Network=",
    ".build": "a .build file is a part of the containers that name it in Image=",
    ".kube": "the Docker Engine does not run Kubernetes YAML; write a .container file for each container",
    ".artifact": "the Docker Engine does not mount OCI artifacts; put the files into an image or a volume",
}
_LEGAL = re.compile(r"^[A-Za-z0-9:_.\\@-]+$")
_RANGE = re.compile(r"\{(\d+)\.\.(\d+)\}|\{([^{}]+)\}")
#: Braces that are meant as a range of numbers or letters, but written in another way: {1-3}, {a..c}, {1,3-5}.
_MISWRITTEN = re.compile(r".*\.\..*|\w[-:]\w|\d+[-:]\d+|(\d+,)+\d+-\d+(,.*)?|(\d+-\d+,)+\d+(,.*)?")


class NameError_(ValueError):
    """A unit name is invalid; the message says what is accepted."""


class UnitName(Struct, frozen=True, gc=False):
    """A parsed name: ``prefix@instance.service``, or ``.timer``."""

    full: str
    prefix: str
    instance: str
    suffix: str
    #: the template that this instance comes from; empty for a plain unit
    template: str

    @property
    def is_template(self) -> bool:
        """``name@.service``, from which instances are made."""
        return not self.instance and "@" in self.full

    @property
    def stem(self) -> str:
        """The name without its suffix."""
        return self.full[: -len(self.suffix)]


def parse(name: str) -> UnitName:
    """Check and split a name; ``.service`` is added when there is no suffix, and is what a
    file ``NAME.container`` yields, as ``NAME.pod`` yields ``NAME-pod.service``.  A directory is dropped: the
    arguments of commands go through :func:`parse_name` instead."""
    return _parse(name.rpartition("/")[2])  # the directory has no limit, so it must stay out of the cache


def sibling(name: UnitName, unit: str) -> UnitName:
    """The parsed name of another instance of the same template; ``unit`` is not checked."""
    return UnitName(unit, name.prefix, unit[len(name.prefix) + 1 : -len(name.suffix)], name.suffix, name.template)


def parse_name(text: str) -> UnitName:
    """As :func:`parse`, but a slash is an error: ``n@/srv/web`` does not name ``web.service``."""
    if "/" in text:
        raise NameError_(f"unknown unit {text[:NAME_CHARS_MAX]!r}: a name cannot contain '/'")
    return _parse(text)


def parse_name_or_path(text: str) -> UnitName:
    """As :func:`parse_name`, or the path of a unit file, as it was typed."""
    return parse(text) if text.endswith(FILE_SUFFIXES) and not has_slash_in_instance(text) else parse_name(text)


def of_file(file_name: str) -> str:
    """A file's name with its suffix in lower case; refuses a name like ``web.service.txt``, which editors make."""
    stem, dot, last = file_name.rpartition(".")
    if dot + last.lower() in (*FILE_SUFFIXES, *FOREIGN):
        return stem + dot + last.lower()
    if reason := _OF_QUADLET.get(dot + last.lower()):
        raise NameError_(reason)
    if stem.lower().endswith(FILE_SUFFIXES):
        raise NameError_(f"its name ends in .{last}; if it is a unit file, rename it to {stem}")
    return file_name


def has_slash_in_instance(text: str) -> bool:
    """Whether a slash follows an ``@``, as when a path was used as an instance without being escaped."""
    return "/" in text.partition("@")[2]


@lru_cache(PARSED_MAX)
def _parse(name: str) -> UnitName:
    name = name.removesuffix(".container") + ".service" if name.endswith(".container") else name
    if name.endswith(".pod"):
        prefix, at, instance = name.removesuffix(".pod").partition("@")
        name = f"{prefix and f'{prefix}-pod'}{at}{instance}.service"
    if not name.endswith(SUFFIXES):
        if name.endswith(FOREIGN):
            other = "units of this kind are not supported; a file ends in .service, .timer, .container or .pod"
            raise NameError_(f"unit {name!r}: {_OF_QUADLET.get(name[name.rindex('.') :], other)}")
        name += ".service"
    if len(name) > NAME_CHARS_MAX:
        raise NameError_(f"unit {name[:40]!r}...: at most {NAME_CHARS_MAX} characters")
    if not _LEGAL.match(name):
        raise NameError_(f"unit {name!r}: letters, digits and : _ . \\ @ - are accepted")
    suffix = name[name.rindex(".") :]
    stem = name[: -len(suffix)]
    prefix, at, instance = stem.partition("@")
    if not prefix or (at and "@" in instance):
        raise NameError_(f"unit {name!r}: a name is NAME.service or NAME@INSTANCE.service")
    template = f"{prefix}@{suffix}" if instance else ""
    return UnitName(name, intern(prefix), instance, intern(suffix), intern(template))  # instances share these


def expand(pattern: str) -> list[str]:
    """``api@{1..3}`` as three names; ``{a,b}`` works too."""
    if "{" in pattern and (len(pattern) > PATTERN_CHARS_MAX or pattern.count("{") > RANGES_MAX):
        raise NameError_(f"{pattern[:40]!r}...: at most {RANGES_MAX} ranges and {PATTERN_CHARS_MAX} characters")
    match = _RANGE.search(pattern)
    if match is None:
        return [pattern]
    low, high, listed = match.groups()
    if listed is not None:
        if _MISWRITTEN.fullmatch(listed):
            raise NameError_(f"{pattern!r}: {match[0]} is not a range; write numbers as {{1..3}}, or a list as {{a,b}}")
        middles = listed.split(",")
    else:
        first = int(low)
        last = int(high)
        if abs(last - first) >= RANGE_NAMES_MAX:
            raise NameError_(f"{pattern!r}: a range gives at most {RANGE_NAMES_MAX} names")
        step = 1 if last >= first else -1
        width = len(low) if low.startswith("0") and len(low) > 1 else 0
        middles = [f"{n:0{width}d}" for n in range(first, last + step, step)]
    out: list[str] = []
    for middle in middles:
        out += expand(pattern[: match.start()] + middle + pattern[match.end() :])
        if len(out) > RANGE_NAMES_MAX:
            raise NameError_(f"{pattern!r}: a range gives at most {RANGE_NAMES_MAX} names")
    return out
