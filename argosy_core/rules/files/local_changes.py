"""Decides which of a workstation's files enter the next release of a writable mount.  Pure.

Such a mount may hold the author's source, or the data of a local run. Only Git tells them apart: what it tracks is
shipped, and other changes need a decision. Whatever is not shipped stays as the live release has it.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from . import sync
from .sync import Kind, Node, Report

#: The files, links, empty folders and omitted entries of a tree, by their paths.
Leaves = dict[bytes, Node]


class Standing(Enum):
    """What Git says about a path, whether or not it exists."""

    TRACKED = auto()
    #: Git neither tracks nor ignores it, which is also true of a file that a commit has deleted.
    UNTRACKED = auto()
    #: This includes the content of a submodule that is not checked out.
    IGNORED = auto()
    WITHOUT_GIT = auto()
    #: It is in a repository, but the program git is missing or fails.
    UNKNOWN = auto()


class Action(Enum):
    """What a workstation's version does to a path. The values are used in messages."""

    ADD = "add"
    REPLACE = "replace"
    DELETE = "delete"


class Policy(Enum):
    """What becomes of the changes that need a decision."""

    ASK = auto()
    #: ``--keep-live`` is stored for the mount.
    KEEP_LIVE = auto()
    #: The Compose file declares ``edits: true``.
    SHIP = auto()


_NEEDS_DECISION = {
    Standing.TRACKED: (),
    Standing.UNTRACKED: (Action.REPLACE,),
    Standing.IGNORED: (Action.ADD, Action.REPLACE),
    Standing.WITHOUT_GIT: (Action.REPLACE, Action.DELETE),
    Standing.UNKNOWN: (Action.ADD, Action.REPLACE, Action.DELETE),
}


@dataclass(slots=True)
class Selection:
    """The content of a mount in the next release."""

    leaves: Leaves = field(default_factory=dict)
    #: The changes that need a decision. With ``Policy.KEEP_LIVE``, they are not among the leaves.
    doubtful: dict[bytes, Action] = field(default_factory=dict)
    #: The live files that stay, although this checkout lacks them.
    absent: list[bytes] = field(default_factory=list)


def needs_decision(standing: Standing, action: Action) -> bool:
    """Whether a change may come from a local run instead of from the author."""
    return action in _NEEDS_DECISION[standing]


def leaves_of(tree: Node) -> Leaves:
    """Flatten a tree."""
    return {path: node for path, node in _walk(tree) if not node.children}


def live_leaves(released: Node | None, local: Node, reports: Sequence[Report] | None) -> Leaves | None:
    """Return what is live: the live release's tree, completed by what the volume has from earlier releases.

    ``reports`` tell what the local tree would do to the copies of the volume, if that is known. A file whose content
    the live release lacks is returned as an omitted entry, which leaves it alone. The result is None if neither the
    release nor the volume tells.
    """
    live = leaves_of(released) if released is not None else {}
    own = leaves_of(local)
    if reports is None or not all(report.is_complete for report in reports):
        return live if released is not None and released.kind is Kind.FOLDER else None
    added = {path.rstrip(b"/") for report in reports for path in report.added.every}
    differing = {path for report in reports for path in (*report.replaced.every, *report.conflicts.every)}
    deleted = {path for report in reports for path in report.deleted.every}
    for path in (path for path in own if path not in live or live[path].kind is Kind.OMITTED):
        if not differing.isdisjoint(_lineage(path)):
            live[path] = _omitted(path)
        elif added.isdisjoint(_lineage(path)):
            live[path] = own[path]
    return {path: _omitted(path) for path in deleted} | live


def select(local: Node, live: Leaves, standings: Mapping[bytes, Standing], policy: Policy) -> Selection:
    """Choose between the local and the live version of each path. ``standings`` has the paths of both."""
    own = leaves_of(local)
    entries = dict(_walk(local))
    built = _built_folders(own, standings) if policy is Policy.SHIP else set()
    is_placeholder = local.is_placeholder
    selection = Selection()
    kept: Leaves = {}
    for path in sorted(own.keys() | live.keys()):
        new = own.get(path)
        old = live.get(path) or (_omitted(path) if _is_in_omitted(path, live) else None)
        action = _action(path, new, old, entries)
        standing = standings[path]
        if action is Action.DELETE and _is_only_absent(standing, is_placeholder):
            holder = next((folder for folder in _lineage(path) if folder in entries), b"")
            if holder not in built:
                selection.absent.append(path)
                kept[path] = live[path]
        elif action is not None and policy is not Policy.SHIP and needs_decision(standing, action):
            selection.doubtful[path] = action
            if policy is Policy.KEEP_LIVE:
                kept |= {path: old} if old is not None else {}
                continue
        if new is not None:
            selection.leaves[path] = new
    _add_kept(selection, kept, policy)
    return selection


def tree_of(leaves: Leaves, models: Sequence[Node]) -> Node:
    """Build a tree. A folder is private if it is so in the first of the ``models`` that has it."""
    is_private = {path: node.is_private for model in reversed(models) for path, node in _walk(model)}
    names: dict[bytes, set[bytes]] = {b"": set()}
    for path in (path for leaf in leaves for path in _lineage(leaf)):
        names.setdefault(posixpath.dirname(path), set()).add(path)

    def build(path: bytes) -> Node:
        if path not in names:
            return leaves[path]
        return sync.folder(posixpath.basename(path), map(build, names[path]), is_private.get(path, False))

    return build(b"")


def within_limits(leaves: Leaves, local: Node) -> Leaves:
    """Omit the content of the live files if a release cannot carry it beside the local ones. The volume keeps it."""
    if sum(len(path) + len(node.data) for path, node in leaves.items()) <= sync.TREE_BYTES_MAX:
        return leaves
    own = leaves_of(local)
    return {path: node if own.get(path) == node else _omitted(path) for path, node in leaves.items()}


def _action(path: bytes, new: Node | None, old: Node | None, entries: Mapping[bytes, Node]) -> Action | None:
    """Return what the local version would do to the live one, if anything. ``entries`` has all that is local."""
    if new is None:
        is_still_folder = path in entries and old is not None and old.kind in (Kind.FOLDER, Kind.OMITTED)
        return None if is_still_folder or _is_in_omitted(path, entries) else Action.DELETE
    if new.kind is Kind.OMITTED or (old is not None and new.token == old.token):
        return None
    if new.kind is Kind.FOLDER and (old is None or old.kind is Kind.OMITTED):
        return None  # It is empty. The files that it may have lost are looked at by themselves.
    return Action.ADD if old is None else Action.REPLACE


def _is_only_absent(standing: Standing, is_placeholder: bool) -> bool:
    """Whether this checkout merely lacks a file. Without Git, that is assumed if it lacks the whole folder."""
    return standing is Standing.IGNORED or (is_placeholder and standing in (Standing.WITHOUT_GIT, Standing.UNKNOWN))


def _built_folders(own: Leaves, standings: Mapping[bytes, Standing]) -> set[bytes]:
    """Return the folders whose visible files are all ignored. A build has filled them, and what they lack is stale."""
    ignored: set[bytes] = set()
    others: set[bytes] = set()
    for path, node in own.items():
        if node.kind is not Kind.FOLDER and not node.name.startswith(b"."):
            (ignored if standings[path] is Standing.IGNORED else others).update([b"", *_lineage(path)])
    return ignored - others


def _add_kept(selection: Selection, kept: Leaves, policy: Policy) -> None:
    """Add the live entries. Where a local file takes the place of a live folder, or the reverse, only one can stay."""
    leaves = selection.leaves
    if policy is Policy.KEEP_LIVE:
        for path in _colliding(leaves, kept):
            selection.doubtful[path] = Action.ADD
            del leaves[path]
    for path in _colliding(kept, leaves):
        del kept[path]
        if path in selection.absent:
            selection.absent.remove(path)
            selection.doubtful |= {path: Action.DELETE} if policy is Policy.ASK else {}
    leaves |= kept


def _colliding(entries: Leaves, others: Leaves) -> list[bytes]:
    """Return the entries that are files where the others need a folder, or that lie below a file of the others."""
    folders = {folder for path in others for folder in _lineage(posixpath.dirname(path))}
    folders.update(path for path, node in others.items() if node.kind is Kind.FOLDER)
    files = {path for path, node in others.items() if node.kind is not Kind.FOLDER}
    return [
        path
        for path, node in entries.items()
        if (path in folders and node.kind is not Kind.FOLDER) or not files.isdisjoint(_lineage(path))
    ]


def _is_in_omitted(path: bytes, entries: Mapping[bytes, Node]) -> bool:
    return any(entries[folder].kind is Kind.OMITTED for folder in _lineage(path) if folder in entries)


def _omitted(path: bytes) -> Node:
    return Node(posixpath.basename(path), Kind.OMITTED)


def _lineage(path: bytes) -> Iterator[bytes]:
    """Yield a path and the folders above it, without the top of the tree."""
    while path:
        yield path
        path = posixpath.dirname(path)


def _walk(folder: Node, path: bytes = b"") -> Iterator[tuple[bytes, Node]]:
    for child in folder.children:
        inner = posixpath.join(path, child.name)
        yield inner, child
        yield from _walk(child, inner)
