"""The Debian packages of replicated storage."""

from __future__ import annotations

SERVER_PACKAGES = ("ceph-mon", "ceph-osd", "ceph-mds", "ceph-mgr")
#: What a machine needs whose kernel has Ceph's clients.
CLIENT_PACKAGES = (
    "ceph-common",
    "python3-rados",
    "python3-rbd",
    "python3-cephfs",
    "e2fsprogs",
    "kmod",
    "mount",
    "rsync",
)
#: What any other needs in addition; qemu-storage-daemon is in one of the last two, depending on the release.
FUSE_PACKAGES = ("ceph-fuse", "qemu-block-extra", "qemu-system-common", "qemu-utils")
PACKAGES = (*SERVER_PACKAGES, *CLIENT_PACKAGES, *FUSE_PACKAGES)
