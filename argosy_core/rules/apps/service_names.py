"""The names that a project gives its services, and the units that they stand for.  Pure.

A unit has a *stem*, which is the name as a label in the DNS: the service ``shop_web`` of ``blog`` runs as
``blog-shop-web.service``.

Unit files have no key for the service's name, because a new line would restart every service. The name is the first
``NetworkAlias=``. A service without a network of its own has no alias, so its releases record the name.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Mapping

from .project import slug
lazy from ..unitfile.spec import UnitSpec
lazy from .records import AppRecord

#: The most names that a release records, and the most characters of one.
RECORDED_MAX = 50
NAME_CHARS_MAX = 100
#: Every translation of a Compose service has this line.
_COMPOSE_MARK = "\nPidsLimit="
_ALIAS = re.compile(r"^NetworkAlias=(\S+)$", re.MULTILINE)
_POD = re.compile(r"^Pod=(\S+)\.pod$", re.MULTILINE)
_ENDING = re.compile(r"(@[^@]*)?\.(service|timer)$")


def stem_of(application: str, unit: str) -> str:
    """Return ``web`` for ``shop-web@1.service``."""
    return _ENDING.sub("", unit).removeprefix(f"{application}-")


def _fits(name: str, stem: str) -> bool:
    """Return whether a service of this name could have got this stem. It is numbered only if another has its slug."""
    label = slug(name)
    base, _, number = stem.rpartition("-")
    return stem == label or (name != label and base == label and number.isdigit())


def name_in_spec(spec: UnitSpec) -> str:
    """Return the name of the service that a parsed unit belongs to. A pod belongs to the one whose network it holds."""
    stem = stem_of(spec.application, spec.name.full)
    if spec.container is None:
        return stem
    if spec.container.is_pod:
        stem = stem.removesuffix("-pod")
    return next((alias for alias in spec.container.aliases[:1] if _fits(alias, stem)), stem)


def recorded_in(record: AppRecord | None) -> dict[str, str]:
    """Return by stem the names that an application's history has. A release that has failed overrules no other."""
    releases = sorted(record.releases if record is not None else (), key=lambda release: not release.failure)
    return {stem: name for release in releases for stem, name in release.service_names.items()}


class ServiceNames:
    """The services of an application.

    ``texts`` has the unit files by their names; a text may be empty. A Compose service's name is the first network
    alias in its file. ``recorded`` has further names by stem, for the services that have no network of their own.
    """

    def __init__(self, application: str, texts: Mapping[str, str], recorded: Mapping[str, str] = {}) -> None:
        self.application = application
        self._recorded = recorded
        self._texts: dict[str, str] = {}  # by stem
        for unit, text in texts.items():
            stem = stem_of(application, unit)
            if unit.endswith(".service") or stem not in self._texts:
                self._texts[stem] = text

    def of(self, unit: str) -> str:
        """Return the name of the service that a unit, a template or a timer belongs to."""
        return self.of_stem(stem_of(self.application, unit))

    def with_instance(self, unit: str) -> str:
        """Return ``shop_web@1`` for ``blog-shop-web@1.service``."""
        _, at, instance = unit.removesuffix(".service").partition("@")
        return f"{self.of(unit)}{at}{instance}"

    def of_stem(self, stem: str) -> str:
        """Return the name of the service with a stem, or that stem if nothing else is known."""
        return self._known(stem) or stem

    def listed(self) -> list[str]:
        """Return all names, sorted."""
        return sorted(set(map(self.of_stem, self._texts)))

    def find(self, given: str) -> str:
        """Return the stem of the service that a name means, or an empty string if it means none, or several.

        Another spelling of a name is accepted if it cannot be meant for any other service.
        """
        if given in self._texts:  # A name that can be a stem is always its own service's.
            return given
        candidates = {stem: self._known(stem) for stem in self._texts if _fits(given, stem)}
        if exact := [stem for stem, name in candidates.items() if name == given]:
            return exact[-1]
        label = slug(given)
        similar = [stem for stem, name in candidates.items() if not name or label in (stem, slug(name))]
        return label if similar == [label] else ""

    def unknown(self, given: str) -> str:
        """Return the error for a name that :meth:`find` does not accept."""
        return f"{self.application} has no service {given[:80]}; it has {', '.join(self.listed()) or 'none'}"

    def to_record(self, changed: Iterable[str], earlier: Container[str]) -> dict[str, str]:
        """Return the names that a release stores: those that no file has, and those of the units that it changes.

        A name that equals its stem is stored only to overrule what ``earlier`` releases have for that stem.
        """
        unwritten = [stem for stem in self._texts if not self._in_file(stem)]
        stems = [*unwritten, *(stem_of(self.application, unit) for unit in changed)]
        names = [(stem, self.of_stem(stem)) for stem in dict.fromkeys(stems)]
        return dict([(stem, name) for stem, name in names if name != stem or stem in earlier][:RECORDED_MAX])

    def _known(self, stem: str) -> str:
        """Return a service's name, or an empty string if neither its file nor the history has it."""
        name = self._in_file(stem) or self._recorded.get(stem, "")
        return name if name and len(name) <= NAME_CHARS_MAX and (name == stem or _fits(name, stem)) else ""

    def _in_file(self, stem: str) -> str:
        text = self._texts.get(stem, "")
        if text and _COMPOSE_MARK not in text:  # A unit file is named by its author.
            return stem
        pod = _POD.search(text)
        if pod and pod[1] != f"{self.application}-{stem}":  # The aliases are those of the pod's owner.
            return ""
        alias = _ALIAS.search(text)
        return alias[1] if alias and _fits(alias[1], stem) else ""
