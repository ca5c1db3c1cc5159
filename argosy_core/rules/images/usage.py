"""Which images the texts of units name.  In doubt an image counts as used."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase
from functools import lru_cache

from ..unitfile import instances, syntax
from . import names

#: A specifier or a variable, with all that follows it.
_OPEN_END = re.compile(r"[%$].*", re.DOTALL)
#: A specifier that does not come from the name of the unit.
_OF_MACHINE = re.compile(r"%[^iIjJnNpP]")


def images_in(text: str) -> list[str]:
    """The values of ``Image=`` that count in a stored text, as they are written; of instances and .image files too."""
    found = []
    for own in (text, *instances.own_texts(text).values()):
        last = {s.section: s.value for s in syntax.read("", own).settings if s.key == "Image"}
        found += [value.strip('"') for section, value in last.items() if re.fullmatch("Container|Image .*", section)]
    return found


@lru_cache(1024)
def varies_by_machine(text: str) -> bool:
    """Return whether a file names another image on each machine."""
    return "%" in text and any(map(_OF_MACHINE.search, images_in(text)))


class Usage:
    """Collects the images of stored texts."""

    def __init__(self) -> None:
        self._digests: set[str] = set()
        self._names: set[str] = set()
        self._patterns: set[str] = set()

    def add(self, text: str) -> None:
        """Count the images of a text as used."""
        self._digests.update(names.DIGEST.findall(text))
        for image in images_in(text):
            self.add_name(image)

    def add_name(self, image: str) -> None:
        """Count a value of ``Image=`` as used."""
        if _OPEN_END.search(image) is None:
            self._names.add(names.canonical(image))
        else:
            self._patterns.add(_OPEN_END.sub("*", image.removeprefix("docker://")).replace("[", "[[]"))

    def has_digest(self, digest: str) -> bool:
        """Whether a pushed image is used."""
        return digest in self._digests

    def has_name(self, name: str) -> bool:
        """Whether an image is used that has this canonical name in an engine."""
        if digest := names.local_digest(name):
            return self.has_digest(digest)
        spellings = (name, f"docker.io/{name}", f"docker.io/library/{name}", f"library/{name}")
        return name in self._names or any(fnmatchcase(one, pattern) for pattern in self._patterns for one in spellings)
