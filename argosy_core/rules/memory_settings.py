"""Reads how much memory a server is told to use, from its command and its variables.  Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from string import Template
from typing import NamedTuple

from msgspec import Struct
from msgspec.structs import replace

from .images.names import split

_MIB = 2**20
#: The share of a container's limit that a JVM takes for its heap, unless it is told otherwise.
_DEFAULT_HEAP_SHARE = 0.25
_MAX_HEAP = "-Xmx"
_JAVA = re.compile(r"(?:\S*/)?(?:java|jsvc\S*)(?:\s|$)")
_HEAP_PERCENT = re.compile(r"-XX:MaxRAMPercentage=([1-9]\d?(?:\.\d{1,9})?)\b")
_SIZE = r"""[=\s"']{0,8}(?P<number>\d{1,15}(?:\.\d{1,9})?)(?: ?(?P<prefix>[kmgt]))?(?P<bytes>i?b)?(?![\w.%])"""
#: The characters of a command or a variable that are read.
_CHARS_MAX = 131_072


class _Setting(NamedTuple):
    pattern: str  # of what precedes the size
    #: A limit is this many times the size, which leaves room for connections, forks and fragmentation.
    factor: int = 2
    unit: int = 1  # the bytes that a number without a unit counts
    #: Matches the image or the command, because several services often share one file of variables.
    server: str = ""
    #: Whether the size bounds most of the server's memory.  Otherwise, it only raises a limit that has other grounds.
    is_main: bool = True


_SETTINGS = {
    "maxmemory": _Setting(r"max_?memory", server="redis|valkey|keydb|dragonfly|--maxmemory"),
    "shared_buffers": _Setting(r"shared[-_]buffers", factor=4, unit=8192, server="postg|timescale|shared[-_]buffers"),
    "innodb_buffer_pool_size": _Setting(r"innodb[-_]buffer[-_]pool[-_]size", server="mysql|maria|percona|--innodb"),
    "key_buffer_size": _Setting(r"--key[-_]buffer[-_]size", is_main=False),
    "wiredTigerCacheSizeGB": _Setting(r"--wiredTigerCacheSizeGB", factor=3, unit=2**30),
    "--memory-limit": _Setting(r"(?<!\S)-m|--memory-limit|MEMCACHED_CACHE_SIZE", unit=_MIB, server="memcached"),
    _MAX_HEAP: _Setting(r"-Xmx|-XX:MaxHeapSize"),
    "-Xms": _Setting(r"-Xms", factor=1, is_main=False),
    "MaxDirectMemorySize": _Setting(r"-XX:MaxDirectMemorySize", factor=1, is_main=False),
    "--max-old-space-size": _Setting(r"--max[-_]old[-_]space[-_]size", unit=_MIB),
    "GOMEMLIMIT": _Setting(r"^GOMEMLIMIT"),
}
#: The settings of language runtimes, and the images whose servers use none of these runtimes.
_OF_RUNTIMES = (_MAX_HEAP, "-Xms", "MaxDirectMemorySize", "--max-old-space-size", "GOMEMLIMIT")
_WITHOUT_RUNTIME = re.compile(
    "postgres(ql)?|postgis|pgvector|timescaledb|mysql|mariadb|mongo(db)?|"
    "redis|valkey|memcached|rabbitmq|nginx|httpd|haproxy"
)
#: Any other option or variable that seems to name an amount of memory, such as ``PHP_MEMORY_LIMIT``.
_OTHER = _Setting(r"(?:memory|_mem|heap|pagecache)[a-z_.-]{0,20}")


class MemorySettings(Struct, frozen=True):
    """What a service's settings say about its memory.  It has no other part of them, since they may be secret."""

    sizes: dict[str, int] = {}  # in bytes, by the name of a known setting
    other_size: int = 0  # the largest that any setting seems to name
    #: The share of a limit that a JVM would take for its heap; 0 if none depends on the limit.
    heap_share: float = 0.0

    @property
    def main_sizes(self) -> dict[str, int]:
        """The sizes up to which the server grows in ordinary use."""
        return {name: size for name, size in self.sizes.items() if name in _SETTINGS and _SETTINGS[name].is_main}

    @property
    def needed(self) -> int:
        """The bytes that leave the server room beside all its sizes."""
        known = sum(size * _SETTINGS.get(name, _OTHER).factor for name, size in self.sizes.items())
        return max(known, self.other_size * _OTHER.factor)


NO_SETTINGS = MemorySettings()


def read(command: Sequence[str], variables: Mapping[str, str], image: str = "") -> MemorySettings:
    """Return the settings of one process, or those in a service's file."""
    short_values = {name: value for name, value in variables.items() if len(value) < 20}
    line = Template(" ".join(command)[:_CHARS_MAX]).safe_substitute(short_values)
    assignments = [f"{name}={value}"[:_CHARS_MAX] for name, value in variables.items()]
    sizes = {}
    for name, setting in _SETTINGS.items():
        if re.search(setting.server, f"{image} {line}"):
            size = _last_size(setting, line) or max((_last_size(setting, text) for text in assignments), default=0)
            if size:
                sizes[name] = size
    other_size = max(max(_sizes(_OTHER, text), default=0) for text in (line, *assignments))
    return in_image(MemorySettings(sizes, other_size, _heap_share(line, variables)), image)


def in_image(settings: MemorySettings, image: str) -> MemorySettings:
    """Return the settings without those that an image ignores, which come from a file that several services share."""
    repository, _, _ = split(image)
    if not _WITHOUT_RUNTIME.fullmatch(repository.rpartition("/")[2]):
        return settings
    return replace(settings, sizes={name: size for name, size in settings.sizes.items() if name not in _OF_RUNTIMES})


def combined(parts: Iterable[MemorySettings]) -> MemorySettings:
    """Return the most demanding of each setting."""
    parts = list(parts)
    names = sorted({name for part in parts for name in part.sizes})
    return MemorySettings(
        sizes={name: max(part.sizes.get(name, 0) for part in parts) for name in names},
        other_size=max((part.other_size for part in parts), default=0),
        heap_share=min((part.heap_share for part in parts if part.heap_share), default=0.0),
    )


def _heap_share(line: str, variables: Mapping[str, str]) -> float:
    """A JVM reads only these variables.  ``JAVA_OPTS`` counts only if a script has put it into the command."""
    if not _JAVA.match(line):
        return 0.0
    before = [variables.get(name, "") for name in ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS")]
    options = " ".join([*before, line, variables.get("_JAVA_OPTIONS", "")])
    if _last_size(_SETTINGS[_MAX_HEAP], options):
        return 0.0
    percentages = _HEAP_PERCENT.findall(options)
    return float(percentages[-1]) / 100 if percentages else _DEFAULT_HEAP_SHARE


def _last_size(setting: _Setting, text: str) -> int:
    sizes = _sizes(setting, text)
    return sizes[-1] if sizes else 0


def _sizes(setting: _Setting, text: str) -> list[int]:
    """Count every prefix as binary, which overstates the ``m`` of Redis by 5%."""
    sizes = []
    for match in re.finditer(f"(?:{setting.pattern}){_SIZE}", text, re.IGNORECASE | re.ASCII):
        unit = 1 if match["bytes"] else setting.unit
        if match["prefix"]:
            unit = 1024 ** ("kmgt".index(match["prefix"].lower()) + 1)
        size = int(float(match["number"]) * unit)
        if size < 2**50:  # Anything larger stands for "unlimited".
            sizes.append(size)
    return sizes
