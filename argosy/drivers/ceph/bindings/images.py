"""The RBD images of block volumes."""

from __future__ import annotations

import errno
import json
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial

import rados
import rbd

_FORMATTED = "argosy.formatted"
#: These names hash to each of the 8 placement groups of Argosy's own pool, so they need all of its primary OSDs.  With
#: such long names, requests and answers need packets of full size.
_PROBES = tuple(f"argosy-probe.{number}.".ljust(1500, "0") for number in (0, 1, 3, 4, 5, 6, 18, 27))
_PROBES_AT_ONCE = 4


class Images:
    """The images of one pool.  They have no exclusive lock.

    Clients pass that lock to each other, and one that wakes up may blocklist its rightful holder.
    See docs/decisions/storage.md#the-next-machine-fences-the-last.
    """

    def __init__(self, cluster: rados.Rados, pool: str) -> None:
        self._cluster = cluster
        self._pool = pool

    def probe(self, seconds: float, writes: bool) -> None:
        """Look for the probes' objects, which needs their primary OSDs, or write and remove them, which needs all.

        It begins no request after its time is up, so that a slow storage does not make the helper look hung.
        """
        deadline = time.monotonic() + seconds

        def touch(name: str) -> None:
            for request in (partial(pool.write_full, data=b""), pool.remove_object) if writes else (pool.stat,):
                if time.monotonic() > deadline:
                    raise OSError(errno.ETIMEDOUT, "the storage is slow")
                with suppress(rados.ObjectNotFound):  # another machine may have removed it
                    request(name)

        with self._cluster.open_ioctx(self._pool) as pool, ThreadPoolExecutor(_PROBES_AT_ONCE) as threads:
            list(threads.map(touch, _PROBES))

    def create(self, name: str, size: int) -> None:
        """Create an image, unless it exists."""
        with self._cluster.open_ioctx(self._pool) as pool, suppress(rbd.ImageExists):
            rbd.RBD().create(pool, name, size, old_format=False, features=rbd.RBD_FEATURE_LAYERING)

    def delete(self, name: str) -> None:
        """Delete an image with its snapshots; one that is in use keeps them."""
        self._cluster.wait_for_latest_osdmap()
        with suppress(rbd.ImageNotFound):
            if clients := self.clients(name):
                raise OSError(errno.EBUSY, f"it is still attached to {', '.join(clients)}")
            with self._open(name) as image:
                snapshots = _snapshots(image)
            for snapshot in snapshots:
                self.delete_snapshot(name, snapshot)
        with self._pool_for(frees=True) as pool, suppress(rbd.ImageNotFound):
            rbd.RBD().remove(pool, name)

    def names(self, prefix: str) -> list[str]:
        """The images whose names begin with a prefix."""
        with self._cluster.open_ioctx(self._pool) as pool:
            return [name for name in rbd.RBD().list(pool) if name.startswith(prefix)]

    def size(self, name: str) -> int:
        """The bytes of an image."""
        with self._open(name) as image:
            return int(image.size())

    def grow(self, name: str, size: int) -> None:
        """Enlarge an image, unless it is that large."""
        with self._open(name, writable=True) as image:
            if image.size() < size:
                image.resize(size, allow_shrink=False)

    def clients(self, name: str) -> list[str]:
        """The addresses of the clients that have an image open, except this process."""
        own = self._cluster.get_instance_id()
        with self._open(name) as image:
            return [watcher["addr"] for watcher in image.watchers_list() if watcher["id"] != own]

    def is_formatted(self, name: str) -> bool:
        """Whether an image has ever had a file system."""
        with self._open(name) as image:
            return _FORMATTED in dict(image.metadata_list())

    def mark_formatted(self, name: str) -> None:
        """Note that an image must never be formatted again."""
        with self._open(name, writable=True) as image:
            image.metadata_set(_FORMATTED, "yes")

    def take_snapshot(self, name: str, snapshot: str) -> None:
        """Take a snapshot, unless it exists."""
        with self._open(name, writable=True) as image, suppress(rbd.ImageExists):
            image.create_snap(snapshot)

    def snapshots(self, name: str) -> list[tuple[str, int]]:
        """Each snapshot with its allocated bytes."""
        with self._open(name) as image:
            return [(snapshot, _allocated(image, snapshot)) for snapshot in _snapshots(image)]

    def snapshot_names(self, name: str) -> list[str]:
        """The snapshots of an image, which is much faster than measuring them; none if the image is gone."""
        with suppress(rbd.ImageNotFound), self._open(name) as image:
            return _snapshots(image)
        return []

    def clone_for_good(self, name: str, snapshot: str, clone: str) -> None:
        """As :meth:`clone`, for an image that is to outlive the snapshot.  It may be repeated."""
        features = rbd.RBD_FEATURE_LAYERING | rbd.RBD_FEATURE_DEEP_FLATTEN
        with self._cluster.open_ioctx(self._pool) as pool, suppress(rbd.ImageExists):
            rbd.RBD().clone(pool, name, snapshot, pool, clone, features=features)
        if _parent(self._open(clone)) != (name, snapshot):  # it would read as an empty volume
            raise OSError(errno.EIO, "an interrupted attempt has left an incomplete clone; repeat the command")

    def flatten(self, name: str) -> None:
        """Copy into a clone what it still reads from its snapshot.  Ceph never overwrites an object for that."""
        if _parent(self._open(name)):
            with self._open(name, writable=True) as image:
                image.flatten()

    def retire(self, name: str) -> None:
        """Free what an image that will never be mounted again has beside its snapshots; delete it if it has none."""
        with suppress(rbd.ImageNotFound):
            with self._open(name, writable=True, frees=True) as image:
                if is_needed := bool(list(image.list_snaps())):  # also a deleted one, while a clone reads it
                    image.resize(0)
            if not is_needed:
                self.delete(name)

    def clone(self, name: str, snapshot: str, clone: str) -> None:
        """Make a writable image of a snapshot, on which ext4 can replay its journal."""
        with self._cluster.open_ioctx(self._pool) as pool:
            rbd.RBD().clone(pool, name, snapshot, pool, clone, features=rbd.RBD_FEATURE_LAYERING)

    def delete_clone(self, clone: str) -> None:
        """Delete a clone, also if a lost machine still has it open."""
        with suppress(rbd.ImageNotFound):
            for client in self.clients(clone):
                command = {"prefix": "osd blocklist", "blocklistop": "add", "addr": client}
                self._cluster.mon_command(json.dumps(command), b"")
        self.delete(clone)

    def delete_snapshot(self, name: str, snapshot: str) -> None:
        """Delete a snapshot, and the clones that were made to mount it."""
        with suppress(rbd.ImageNotFound):
            with self._open(name) as image:
                image.set_snap(snapshot)
                children = list(image.list_children2())
            for child in children:
                if child["pool"] == self._pool and child["image"].startswith(f"{name}+"):
                    self.delete_clone(child["image"])
            with self._open(name, writable=True, frees=True) as image:
                image.remove_snap(snapshot)

    @contextmanager
    def _open(self, name: str, writable: bool = False, frees: bool = False) -> Iterator[rbd.Image]:
        with self._pool_for(frees) as pool, rbd.Image(pool, name, read_only=not writable) as image:
            yield image

    @contextmanager
    def _pool_for(self, frees: bool) -> Iterator[rados.Ioctx]:
        """Writes wait while a disk is full.  Those that free space must not, or it would stay full."""
        with self._cluster.open_ioctx(self._pool) as pool:
            if frees:
                pool.set_osdmap_full_try()
            yield pool


def _snapshots(image: rbd.Image) -> list[str]:
    return [one["name"] for one in image.list_snaps() if one["namespace"] == rbd.RBD_SNAP_NAMESPACE_TYPE_USER]


def _parent(opened: AbstractContextManager[rbd.Image]) -> tuple[str, str] | None:
    """The image and the snapshot from which a clone reads."""
    with opened as image:
        try:
            _, name, snapshot = image.parent_info()
        except rbd.ImageNotFound:
            return None
    return name, snapshot


def _allocated(image: rbd.Image, snapshot: str) -> int:
    lengths: list[int] = []
    image.set_snap(snapshot)
    image.diff_iterate(0, image.size(), None, lambda _, length, exists: lengths.append(length if exists else 0))
    return sum(lengths)
