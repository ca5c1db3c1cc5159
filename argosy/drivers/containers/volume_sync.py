"""The program that brings a release's files into a volume; ``argosy_core/rules/files/sync.py`` has the rules.

It is a process of its own, since a replicated volume may hang.  Containers may change the volume meanwhile, so each
entry is opened once, without following a link, and then used through its descriptor.  It can be interrupted anywhere.
"""

from __future__ import annotations

import errno
import fcntl
import os
import stat
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property

import msgspec

from argosy_core.rules.files import sync
from argosy_core.rules.files.sync import ATTRIBUTE, FIRST_MARKS, TREE_BYTES_MAX, Kind, Mark, Node, Origin, Report

#: Seconds to wait for another container's start.  The holder of the lock may also be a service, which keeps it.
LOCK_S = 10.0
#: Files are written under such a name.  One of this age, in seconds, was left by an interrupted run.
_DRAFT = b".argosy-draft-"
_ABANDONED_S = 60.0


class _Entry:
    """An open entry of the volume."""

    def __init__(self, descriptor: int, path: bytes) -> None:
        self.descriptor = descriptor
        self.path = path
        self.info = os.fstat(descriptor)
        self.name = os.path.basename(path)
        self.handle = b"/proc/self/fd/%d" % descriptor
        mode = self.info.st_mode
        self.is_file = stat.S_ISREG(mode)
        self.is_folder = stat.S_ISDIR(mode)
        self.is_link = stat.S_ISLNK(mode)

    def at(self, name: bytes) -> bytes:
        """The path of a name in this folder, wherever that has been moved."""
        return os.path.join(self.handle, name)

    @contextmanager
    def child(self, name: bytes) -> Iterator[_Entry | None]:
        """An entry of this folder, if it exists."""
        with ExitStack() as stack:
            found = None
            with suppress(FileNotFoundError):
                found = _Entry(os.open(self.at(name), os.O_PATH | os.O_NOFOLLOW), os.path.join(self.path, name))
                stack.callback(os.close, found.descriptor)
            yield found

    @cached_property
    def data(self) -> bytes:
        """Where a link leads, or more of a file than any release has."""
        if not self.is_file:
            return os.readlink(b"", dir_fd=self.descriptor) if self.is_link else b""
        with open(self.handle, "rb") as file:
            return file.read(min(self.info.st_size, 2 * TREE_BYTES_MAX))

    @property
    def is_database(self) -> bool:
        """Whether it is a file or the folder of a database."""
        if self.is_folder:
            return any(os.path.lexists(self.at(name)) for name in sync.DATABASE_MARKERS)
        return self.is_file and sync.is_database_file(self.name, self.data)

    def has_content_of(self, node: Node) -> bool:
        """Whether it is that file or link already."""
        is_alike = self.is_link if node.kind is Kind.LINK else self.is_file
        return is_alike and sync.digest_of(self.data) == node.digest

    def is_unchanged(self) -> bool:
        """Whether nothing has written, moved or replaced it since it was opened."""
        now = os.fstat(self.descriptor)
        then = self.info
        return (now.st_ctime_ns, now.st_size, now.st_nlink) == (then.st_ctime_ns, then.st_size, then.st_nlink)


class _Merge:
    """One pass over a volume.  A dry run only fills the report."""

    def __init__(self, tree: Node, first_marks: dict[bytes, bytes], is_dry: bool) -> None:
        self._tree = tree
        self._first_marks = first_marks
        self._is_dry = is_dry
        self._report = Report()
        self._is_placeholder = tree.is_placeholder

    def run(self, top: _Entry) -> Report:
        """Merge the tree, unless the volume has got it already."""
        if self._tree.kind is Kind.FOLDER and self._tree.token not in sync.load_tokens(self._attribute(top)):
            self._folder(top, self._tree)
        return self._report

    def _attribute(self, entry: _Entry) -> bytes:
        if not (entry.is_file or entry.is_folder):
            return b""
        with _optional_attributes():
            return os.getxattr(entry.handle, ATTRIBUTE)
        return self._first_marks.get(entry.path, b"")

    def _remember(self, folder: _Entry, tokens: list[bytes]) -> None:
        if not self._is_dry:
            _set_attribute(folder.handle, sync.dump_tokens(tokens))
            with _opened(folder.handle) as descriptor:
                os.fsync(descriptor)

    def _folder(self, folder: _Entry, node: Node) -> bool:
        """Merge a folder; returns whether all of it has arrived."""
        if folder.is_database:
            if not node.is_placeholder:
                self._report.databases.add(folder.path)
            return False
        attribute = self._attribute(folder)
        is_complete = True
        known = sync.load_tokens(attribute)
        tokens = [child.token for child in node.children if child.token in known]
        self._remember(folder, tokens)  # after an interruption, no token may stand for what has been changed
        for name in sorted({*os.listdir(folder.handle)} - {one.name for one in node.children}) if attribute else ():
            with folder.child(name) as entry:
                if entry is not None:
                    self._delete(folder, entry, known)
        for child in (one for one in node.children if one.token not in known and one.kind is not Kind.OMITTED):
            with folder.child(child.name) as entry:
                if entry is not None and entry.is_link and entry.has_content_of(child):
                    continue  # its token would let a release delete it
                has_arrived = self._update(folder, entry, child, known) if entry else self._add(folder, child)
            if has_arrived:
                tokens.append(child.token)
            is_complete &= has_arrived
        if is_complete and not folder.path:
            tokens.insert(0, node.token)
        self._remember(folder, tokens)
        return is_complete

    def _mark(self, entry: _Entry, known: set[bytes]) -> Mark | None:
        if not entry.is_link:
            return Mark.load(entry.path, self._attribute(entry))
        link = sync.leaf(entry.name, Kind.LINK, entry.data)
        return Mark(link.digest, Origin.IMPORT) if link.token in known else None

    def _update(self, folder: _Entry, entry: _Entry, node: Node, known: set[bytes]) -> bool:
        mark = self._mark(entry, known)
        if entry.is_folder and node.kind is Kind.FOLDER:
            return self._folder(entry, node)
        if entry.is_database:
            self._report.databases.add(entry.path)
            return False
        if entry.is_folder or node.kind is Kind.FOLDER:
            if self._delete(folder, entry, known) or self._delete_if_empty(folder, entry):
                return self._add(folder, node)
        elif entry.has_content_of(node):
            if not self._is_dry:
                _set_attribute(
                    entry.handle, Mark(node.digest, mark.origin if mark else Origin.UNKNOWN).dump(entry.path)
                )
                os.chmod(entry.handle, _mode(node, entry))
            return True
        elif mark is not None and mark.digest == node.digest:  # only the service has changed it
            return True
        elif mark is not None and mark.digest == sync.digest_of(entry.data):
            if self._is_dry or _write(folder, node, mark.origin, entry):
                self._report.replaced.add(entry.path)
                return True
        self._report.conflicts.add(entry.path)
        return False

    def _add(self, folder: _Entry, node: Node) -> bool:
        path = os.path.join(folder.path, node.name)
        if self._is_dry or (node.kind is not Kind.FOLDER and _write(folder, node, Origin.RELEASE)):
            self._report.added.add(path + b"/" if node.kind is Kind.FOLDER else path)
            return True
        if node.kind is Kind.FOLDER:
            with suppress(FileExistsError):
                os.mkdir(folder.at(node.name))
            with folder.child(node.name) as made:
                if made is not None and made.is_folder:
                    mode = stat.S_IMODE(folder.info.st_mode)
                    if node.is_private:
                        mode &= ~0o077
                    _give(made.handle, folder, mode)
                    return self._folder(_Entry(made.descriptor, path), node)
        self._report.conflicts.add(path)
        return False

    def _delete(self, folder: _Entry, entry: _Entry, known: set[bytes]) -> bool:
        """Delete what an earlier release has brought; returns whether the entry is gone."""
        if entry.is_folder:
            return self._delete_folder(folder, entry)
        if entry.name.startswith(_DRAFT) and time.time() - entry.info.st_mtime > _ABANDONED_S:
            return self._unlink(folder, entry)
        mark = self._mark(entry, known)
        if mark is None or (self._is_placeholder and mark.origin != Origin.RELEASE):
            return False
        is_ours = mark.origin != Origin.UNKNOWN and mark.digest == sync.digest_of(entry.data)
        is_gone = is_ours and self._unlink(folder, entry)
        (self._report.deleted if is_gone else self._report.kept).add(entry.path)
        return is_gone

    def _unlink(self, folder: _Entry, entry: _Entry) -> bool:
        if not entry.is_unchanged():
            return False
        if not self._is_dry:
            with suppress(FileNotFoundError):
                os.unlink(folder.at(entry.name))
        return True

    def _delete_folder(self, parent: _Entry, folder: _Entry) -> bool:
        """One that was empty stays: git has no empty folders, and the service may need it."""
        attribute = self._attribute(folder)
        gone = []
        if not attribute or folder.is_database:
            return False
        known = sync.load_tokens(attribute)
        self._remember(folder, [])
        for name in sorted(os.listdir(folder.handle)):
            with folder.child(name) as entry:
                gone.append(entry is None or self._delete(folder, entry, known))
        return bool(gone) and all(gone) and (self._is_dry or self._delete_if_empty(parent, folder))

    def _delete_if_empty(self, parent: _Entry, entry: _Entry) -> bool:
        if self._is_dry:
            return entry.is_folder and not os.listdir(entry.handle)
        with suppress(OSError):
            os.rmdir(parent.at(entry.name))
            return True
        return False


def _write(folder: _Entry, node: Node, origin: int, old: _Entry | None = None) -> bool:
    """Put a file or a link in place in one step, unless the service has written there meanwhile."""
    draft = folder.at(_DRAFT + os.urandom(8).hex().encode())
    model = old if old is not None and old.is_file else None
    try:
        if node.kind is Kind.LINK:
            os.symlink(node.data, draft)
        else:
            with open(draft, "xb") as file:
                _give(file.fileno(), model or folder, _mode(node, model))
                file.write(node.data)
                file.flush()
                _set_attribute(file.fileno(), Mark(node.digest, origin).dump(os.path.join(folder.path, node.name)))
                os.fsync(file.fileno())
        if is_free := old.is_unchanged() if old is not None else not os.path.lexists(folder.at(node.name)):
            os.rename(draft, folder.at(node.name))
        return is_free
    finally:
        with suppress(FileNotFoundError):
            os.unlink(draft)


def _mode(node: Node, old: _Entry | None) -> int:
    """A file keeps the permissions that it has in the volume, except for whether it is executable."""
    mode = old.info.st_mode & 0o666 if old is not None else 0o600 if node.is_private else 0o644
    return mode | (mode & 0o444) >> 2 if node.kind is Kind.PROGRAM else mode


def _give(target: bytes | int, owner: _Entry, mode: int) -> None:
    if os.geteuid() == 0:
        os.chown(target, owner.info.st_uid, owner.info.st_gid)
    os.chmod(target, mode)


@contextmanager
def _optional_attributes() -> Iterator[None]:
    """On a file system without extended attributes, each changed file is a conflict."""
    try:
        yield
    except OSError as error:
        if error.errno not in (errno.ENODATA, errno.EOPNOTSUPP):
            raise


def _set_attribute(target: bytes | int, value: bytes) -> None:
    with _optional_attributes():
        os.setxattr(target, ATTRIBUTE, value)


@contextmanager
def _opened(folder: str | bytes) -> Iterator[int]:
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _first_marks(top: _Entry) -> dict[bytes, bytes]:
    with top.child(FIRST_MARKS.encode()) as entry, suppress(msgspec.DecodeError):
        if entry is not None and entry.is_file:
            return msgspec.msgpack.decode(entry.data, type=dict[bytes, bytes])
    return {}


def _set_first_marks(entry: _Entry, marks: dict[bytes, bytes]) -> None:
    if entry.is_file or entry.is_folder:
        _set_attribute(entry.handle, marks[entry.path])
    for name in os.listdir(entry.handle) if entry.is_folder else ():
        if os.path.join(entry.path, name) in marks:
            with entry.child(name) as child:
                if child is not None:
                    _set_first_marks(child, marks)


def _lock(folder: int) -> None:
    deadline = time.monotonic() + LOCK_S
    while time.monotonic() < deadline:
        with suppress(BlockingIOError):
            fcntl.flock(folder, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        time.sleep(0.02)


def compare(folder: str, tree: Node) -> Report:
    """What :func:`merge` would do."""
    with _opened(folder) as descriptor:
        top = _Entry(descriptor, b"")
        return _Merge(tree, _first_marks(top), is_dry=True).run(top)


def merge(folder: str, tree: Node) -> Report:
    """Bring a tree into the folder of a volume; raises ``OSError``."""
    with _opened(folder) as descriptor:
        top = _Entry(descriptor, b"")
        if b"" in _first_marks(top):
            _lock(descriptor)
            if b"" in (marks := _first_marks(top)):
                _set_first_marks(top, marks)
            with suppress(FileNotFoundError):
                os.unlink(top.at(FIRST_MARKS.encode()))
        if tree.is_placeholder and not (report := compare(folder, tree)).changes():
            return report  # the volume keeps its tokens for a checkout that has the files
        _lock(descriptor)
        return _Merge(tree, {}, is_dry=False).run(top)


def main(action: str, folder: str, source: str) -> None:
    """Compare or merge the packed tree in a file, and print the report."""
    os.umask(0o077)
    try:
        with open(source, "rb") as file:
            tree = sync.unpack(file.read())
        is_idle = not tree.children and not os.access(folder, os.R_OK)  # a host need not see its engine's files
        report = Report() if is_idle else {"compare": compare, "merge": merge}[action](folder, tree)
    except OSError as error:
        sys.exit(error.strerror)
    except (ValueError, RecursionError) as error:
        sys.exit(str(error))
    sys.stdout.buffer.write(msgspec.json.encode(report))


if __name__ == "__main__":
    main(*sys.argv[1:])
