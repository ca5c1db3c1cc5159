"""Compares a project's writable mounts with the live release, and chooses what the next release ships of them.

``argosy_core/rules/files/local_changes.py`` has the rules.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from pathlib import Path
from shlex import quote

from actors.operator.verb import is_unknown_verb
from argosy_core.rules.apps.harms.evidence import LocalChanges
from argosy_core.rules.apps.local_mounts import OPTION, LocalMount
from argosy_core.rules.apps.project import Note, Project
from argosy_core.rules.files import archive, local_changes, sync
from argosy_core.rules.files.local_changes import Action, Policy, Standing
from argosy_core.rules.files.sync import Kind, Node, Paths, Report
from argosy_core.rules.unitfile import pins
from kernel.util import presence
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from actors.operator.verbs import file as file_verbs
lazy from actors.operator.verbs.backups import app_backup as app_backup_verbs
lazy from argosy.control.access import Forbidden

from ...files.git_standings import Repositories
from ...files.shipping import Shipment
from ...session import TIMED_OUT, USAGE, ClientSession, die
from ..deployed import read_deployed
from . import edits

_FINGERPRINT_BYTES = 4
_DOUBTS = {
    Standing.IGNORED: "Git ignores them",
    Standing.UNTRACKED: "Git does not track them",
    Standing.WITHOUT_GIT: "without Git, nothing tells your edits from the data of a local run",
}


def review(session: ClientSession, project: Project, shipment: Shipment) -> tuple[tuple[LocalChanges, ...], list[Note]]:
    """Revise a shipment before its unit files are read, and return the changes that need a decision, and notes.

    Exit if a mount cannot be read.
    """
    done = _Review(session, project, shipment)
    return tuple(done.changes), done.notes


class _Review:
    """Compares each writable mount with the live release."""

    def __init__(self, session: ClientSession, project: Project, shipment: Shipment) -> None:
        #: The changes that the shipment has, and that the user has yet to accept.
        self.changes: list[LocalChanges] = []
        self.notes: list[Note] = []
        self._session = session
        self._application = project.name
        self._shipment = shipment
        #: The live versions that this caller may not read, because only administrators may change their units.
        self._withheld: set[str] = set()
        self._git = Repositories(Path(project.directory))
        deployed = read_deployed(session, project.name)
        texts = deployed.texts if deployed is not None else {}
        # A service whose profile is off may have older versions than the others, so it comes last.
        self._live_texts = [texts[unit] for unit in sorted(texts, key=lambda unit: unit in project.kept)]
        for mount in project.local_mounts:
            path = Path(project.directory) / mount.source
            try:
                if mount.volume:
                    self._review_folder(mount, path)
                else:
                    self._review_file(mount, path)
            except ValueError as error:
                die(f"{mount.shown}: {error}", USAGE)

    def _review_file(self, mount: LocalMount, path: Path) -> None:
        live = self._live_version(mount)
        exists = presence.exists(path) and not path.is_dir()
        if not live or (exists and self._is_unchanged(mount, path, live)):
            return
        standing = self._git.standings(path, [b""])[b""]
        if not exists:
            if standing is not Standing.IGNORED:
                raise ValueError("the file is missing; create it")
            self._shipment.keep(path, live)
            self.notes.append(Note(mount.shown, "this checkout lacks the file, so the live one stays"))
        elif mount.policy is not Policy.SHIP and local_changes.needs_decision(standing, Action.REPLACE):
            if mount.policy is Policy.KEEP_LIVE:
                self._shipment.keep(path, live)
            version = self._shipment.digest_of(path, is_synced=False)
            self._report(mount, {path.name.encode(): Action.REPLACE}, [standing], version.encode())

    def _review_folder(self, mount: LocalMount, path: Path) -> None:
        version = self._live_version(mount)
        if self._is_unchanged(mount, path, version):
            return
        folder = self._shipment.synced[path]
        local = folder.tree
        reports = self._compare(mount, local)
        if reports == [] or local.kind is Kind.OMITTED:
            return  # The folder will be imported into a new volume, or nothing of it is shipped.
        released = self._read_tree(version)
        live = local_changes.live_leaves(released, local, reports)
        if live is None:
            self._review_unknown(mount, path, version)
            return
        standings = self._standings(path, live | local_changes.leaves_of(local))
        selection = local_changes.select(local, live, standings, mount.policy)
        if version in self._withheld and selection.leaves == live:
            self._shipment.keep(path, version)
        leaves = local_changes.within_limits(selection.leaves, local)
        self._shipment.revise(path, local_changes.tree_of(leaves, [local, released] if released else [local]))
        if selection.absent:
            absent = Paths.of(selection.absent)
            self.notes.append(Note(mount.shown, f"this checkout lacks {absent}, so the live version stays"))
        if selection.doubtful:
            doubtful = selection.doubtful
            content = b"".join(leaves[inner].digest for inner in doubtful if inner in leaves)
            self._report(mount, doubtful, {standings[inner] for inner in doubtful}, content)

    def _review_unknown(self, mount: LocalMount, path: Path, version: str) -> None:
        """Protect a volume whose files are unknown, since any tree would delete those that it lacks."""
        local = self._shipment.synced[path].tree
        if mount.policy is Policy.KEEP_LIVE or local.is_placeholder:
            self._shipment.revise(path, Node(b"", Kind.OMITTED))
            if version in self._withheld:
                self._shipment.keep(path, version)
            text = "nothing of it is shipped, because its volume cannot be examined; deploy again once the service runs"
            self.notes.append(Note(mount.shown, text, is_warning=True))
        elif mount.policy is Policy.ASK:
            effect = "replace all files that earlier releases have put"
            doubt = "its volume cannot be examined for those that this checkout lacks"
            self.changes.append(LocalChanges(mount.shown, effect, doubt, local.digest[:_FINGERPRINT_BYTES].hex()))

    def _report(
        self, mount: LocalMount, changes: Mapping[bytes, Action], standings: Collection[Standing], content: bytes
    ) -> None:
        """Have the changes decided on. If they are held back, say so each time, since they may be build output.

        ``content`` has the digests of the changed files.
        """
        if mount.policy is Policy.KEEP_LIVE:
            if Standing.UNKNOWN in standings:
                raise ValueError(
                    f"{OPTION} would also hold back committed edits, because it is unknown whether Git tracks "
                    f"{Paths.of(changes)} ({self._git.failure}); make 'git status' work here, and deploy again"
                )
            undo = f"--no-{OPTION.removeprefix('--')} {quote(mount.shown)}"
            text = f"your changes to {Paths.of(changes)} are not shipped, as was chosen; '{undo}' undoes that"
            self.notes.append(Note(mount.shown, text, is_warning=True))
            return
        by_action = {action: Paths.of(path for path in changes if changes[path] is action) for action in Action}
        effect = "; ".join(f"{action.value} {paths}" for action, paths in by_action.items() if paths.count)
        doubts = _DOUBTS | {Standing.UNKNOWN: f"it is unknown whether Git tracks them ({self._git.failure})"}
        doubt = doubts[min(standings, key=lambda standing: standing.value)]
        listing = b"\0".join(b"%s %s" % (action.value.encode(), path) for path, action in changes.items())
        fingerprint = sync.digest_of(listing + content)[:_FINGERPRINT_BYTES].hex()
        self.changes.append(LocalChanges(mount.shown, effect, doubt, fingerprint))

    def _live_version(self, mount: LocalMount) -> str:
        """Return the version of a mount's source in the live release, or an empty string."""
        for text in self._live_texts:
            version = pins.sources(text).get(mount.source)
            if version and (mount.source in pins.synced_sources(text)) == bool(mount.volume):
                return version
        return ""

    def _is_unchanged(self, mount: LocalMount, path: Path, version: str) -> bool:
        return self._shipment.digest_of(path, is_synced=bool(mount.volume)) == version.partition("/")[2]

    def _standings(self, mount: Path, leaves: Mapping[bytes, Node]) -> dict[bytes, Standing]:
        """Some of Git's rules apply only to folders. What is omitted is usually one."""
        asked = {
            path: path + b"/" if node.kind in (Kind.FOLDER, Kind.OMITTED) else path for path, node in leaves.items()
        }
        answers = self._git.standings(mount, asked.values())
        return {path: answers[asked[path]] for path in leaves}

    def _compare(self, mount: LocalMount, tree: Node) -> list[Report] | None:
        """Return what a tree would do to each copy of the volume, or None if no machine tells."""
        if tree.is_placeholder:  # It would hide the imported files, which the revised tree must keep too.
            tree = sync.folder(b"", [*tree.children, Node(b"visible", Kind.OMITTED)])
        try:
            return edits.compare(self._session, self._application, mount.volume, tree)
        except RemoteError, ClientTimeout, UnreachableError:
            return None

    def _read_tree(self, version: str) -> Node | None:
        """Return the tree with a version, or None if the cluster cannot give it, as without its recovery key."""
        if not version:
            return None
        pieces: list[bytes] = []
        try:
            while not pieces or len(pieces[-1]) == archive.PIECE_BYTES:
                pieces.append(self._read_piece(version, len(pieces)))
        except RemoteError as error:
            if error.code == Forbidden.code:
                self._withheld.add(version)
            return None
        except (ClientTimeout, UnreachableError) as error:
            die(f"the live release's files could not be read: {error}; repeat the command", TIMED_OUT)
        return sync.unpack(archive.unpack(archive.join(pieces, version.partition("/")[2]))[0].data)

    def _read_piece(self, version: str, number: int) -> bytes:
        """A host of 0.11.0 gives pieces only as it does for a backup, and so only to administrators."""
        try:
            return self._session.try_fetch(file_verbs.READ_TREE.query(self._application, version, number))
        except RemoteError as error:
            if not is_unknown_verb(error):
                raise
        return self._session.try_fetch(app_backup_verbs.READ_FILE.query(version, number))
