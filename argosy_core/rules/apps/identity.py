"""Tells another checkout of an application's project from another project whose folder has the same name.  Pure."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

from ..unitfile import names, syntax
from ..unitfile.dialect import unmarked
from .records import AppRecord, Checkout

#: Keys in which two installations of the same files differ, and those that change with each version or checkout.
_OF_INSTALLATION = ("SecretVersion", "Route", "PublishPort")
_OF_VERSION = ("FileVersion", "X-Directory")
#: What Bitbucket and Azure DevOps put into a repository's path for only one of HTTPS and SSH.
_OF_PROTOCOL = ("scm", "_git", "v3")


def is_same_project(ours: Checkout, theirs: Checkout, new: Mapping[str, str], live: Mapping[str, str]) -> bool:
    """``new``, ``live``: the texts of the units.  Git decides if both come from it; otherwise the content does."""
    if ours.place == theirs.place:
        return True
    if ours.lineage and theirs.lineage:
        if ours.has_remote and theirs.has_remote:  # a fork has the same first commit, and a shallow clone another
            return _without_server(ours.place) == _without_server(theirs.place)
        return ours.lineage == theirs.lineage
    before = _settings(live)
    after = _settings(new)
    if any(key in _OF_INSTALLATION for _, key, _ in before - after):
        return False
    if live.keys() == new.keys() and _commands(before) == _commands(after) and not _has_data(before):
        return True  # if that is wrong, a rollback puts everything back
    is_namesake = ours.place.split("/")[-2:] == theirs.place.split("/")[-2:]
    has_unchanged = bool(live.keys() - {unit for unit, _, _ in before ^ after})
    has_same_file = bool(ours.digest) and ours.digest == theirs.digest
    return has_same_file or (bool(before) and before <= after) or (is_namesake and has_unchanged)


def is_deployed_from(ours: Checkout, theirs: Checkout | None, has_its_name: bool) -> bool:
    """Return whether an application is known to come from a project, without reading its files.

    ``has_its_name`` tells that a deployment of the project would choose the application's name.
    """
    if has_its_name and (theirs is None or ours.has_own_name or (ours.digest and ours.digest == theirs.digest)):
        return True
    is_proven = theirs is not None and (ours.place == theirs.place or bool(ours.lineage and theirs.lineage))
    return theirs is not None and is_proven and is_same_project(ours, theirs, {}, {})


def stated_name_of(name: str, record: AppRecord) -> str | None:
    """Return the name that an application's project stated for its live release, or None if that is unknown.

    An older record lacks it, but without ``--name`` a project can have stated no other name than the application's.
    If that is also its folder's, it counts as none.
    """
    provenance = record.provenance_of(record.current)
    if provenance is not None and provenance.stated_name is not None:
        return provenance.stated_name
    if record.invocation is None:
        return record.checkout.stated_name if record.checkout is not None else None
    if record.invocation.is_named:
        return None
    return name if record.checkout is not None and record.checkout.has_own_name else ""


def may_continue(ours: Checkout | None, theirs: Checkout | None, new: Iterable[str], removed: Iterable[str]) -> bool:
    """Whether a project may be that of a removed application, given the names of their units.

    It gets that application's data in any case, so in doubt it gets its protections too.
    """
    if ours is None or theirs is None or ours.has_own_name:
        return True
    if ours.place == theirs.place or (ours.lineage and theirs.lineage):
        return is_same_project(ours, theirs, {}, {})
    return not {names.parse(unit).prefix for unit in new}.isdisjoint(names.parse(unit).prefix for unit in removed)


def only_renames(ours: Checkout, theirs: Checkout, new: Mapping[str, str], live: Mapping[str, str]) -> bool:
    """Whether files from the application's folder still run all its programs; a folder may hold several projects."""
    is_proven = ours.place == theirs.place or bool(ours.lineage and theirs.lineage)
    return is_proven and is_same_project(ours, theirs, new, live) and _programs(live) <= _programs(new)


def _commands(settings: set[tuple[str, str, str]]) -> set[tuple[str, str]]:
    """The image or executable of each unit."""
    return {(unit, value.partition(" ")[0]) for unit, key, value in settings if key in ("Image", "ExecStart")}


def _has_data(settings: set[tuple[str, str, str]]) -> bool:
    return any(key in ("Volume", "Mount", "StateDirectory", "PodmanArgs") for _, key, _ in settings)


def _programs(texts: Mapping[str, str]) -> Counter[str]:
    return Counter(value for _, key, value in _settings(texts) if key in ("Image", "ExecStart"))


def _without_server(place: str) -> tuple[str, list[str]]:
    """A folder and its repository's path: CI, mirrors and SSH aliases have other names for the server."""
    folder, _, address = place.rpartition(" in ")
    return folder, [part for part in address.lower().split("/")[1:] if part not in _OF_PROTOCOL]


def _settings(texts: Mapping[str, str]) -> set[tuple[str, str, str]]:
    return {
        (unit, one.key, _repository(one.value) if one.key == "Image" else one.value)
        for unit, text in texts.items()
        for one in syntax.read("", unmarked(text)).settings
        if one.key not in _OF_VERSION
    }


def _repository(image: str) -> str:
    registry, _, name = image.partition("@")[0].rpartition("/")
    return f"{registry}/{name.partition(':')[0]}"
