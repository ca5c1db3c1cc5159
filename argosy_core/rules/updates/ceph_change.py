"""Whether a rollout needs ``--upgrade-ceph``.  Pure.

A newer major version of Ceph may rewrite its disk, and the boot loader rolls back without asking the updater. So such a
version starts only after the machine has committed to the release.
"""

from __future__ import annotations

from collections.abc import Mapping

from . import release

#: Why a plan that tolerates failures is refused with the flag.
HALTS_AT_ONCE = "--upgrade-ceph allows only --failures 1: a member whose new Ceph fails cannot be rolled back"


def refusal(version: str, manifest: bytes | None, members: Mapping[str, int]) -> str:
    """Return why a release must not be rolled out without the flag, or an empty string.

    ``members`` has the major version of each member of the storage that would install it; 0 if that is not known.
    """
    ceph = release.ceph_in(manifest) if manifest is not None else None
    changed = {name: major for name, major in sorted(members.items()) if major != ceph}
    if not changed or ceph == 0:
        return ""
    if ceph is None:
        remedy = "publish it again through this host" if manifest is None else "build it again with squashfs-tools"
        return (
            f"it is not known whether version {version} changes the major version of the storage's Ceph; "
            f"{remedy}, or accept a change with --upgrade-ceph"
        )
    present = ", ".join(f"{name} has {major or 'an unknown version'}" for name, major in changed.items())
    if ceph < max(changed.values()):
        return (
            f"version {version} has Ceph {ceph}, which cannot read the storage ({present}); "
            "build the image from a newer Debian, or try it anyway with --upgrade-ceph"
        )
    return (
        f"version {version} upgrades the storage to Ceph {ceph} ({present}), after which these machines cannot "
        "be rolled back; back up the replicated volumes, and repeat the command with --upgrade-ceph"
    )
