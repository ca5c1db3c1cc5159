"""Run a command on a copy of this tree in a Debian 13 root: ``python -m tests.debian_root COMMAND...``.

The root is made once, in ``.cache/stock``.  It keeps its packages, its ``.venv`` and the results in its ``build/``
between runs.  It shares this machine's kernel, devices and network, so it is no sandbox.
"""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import sys
import uuid
from pathlib import Path

from .real.booted import ROOT
from .real.stock import missing, trees

SUITE = "trixie"
#: Where the root has its copy of this tree.
CHECKOUT = "/srv/argosy"
#: What a developer's computer has before the first ``make``.
_TOOLS = "make git"
#: Debian has no Python that is new enough.
_PYTHON = (ROOT / ".python-version").read_text().strip()
#: With these files, apt, pip and micromamba reach the same mirrors as on this machine.
_NETWORK_FILES = ("/etc/resolv.conf", "/etc/hosts", "/etc/pip.conf", "/etc/ssl/certs/ca-certificates.crt")
#: Variables that would lead to this machine's programs or folders, or pass the outer ``make``'s arguments on.
_DROPPED_VARIABLES = ("PYTHON", "PYTHONPATH", "VIRTUAL_ENV", "PIP_FIND_LINKS", "TMPDIR", "MAKEFLAGS", "MAKELEVEL")
#: A chroot would not do: a process that enters a mount namespace lands in that namespace's real root.
_ENTER = f"""root=$1; shift
mount --bind "$root" "$root"
cd "$root"
for name in dev proc sys; do mount --rbind /$name $name; done
mount -t tmpfs -o mode=755 tmpfs run
pivot_root . mnt
export PATH=/usr/local/bin:/usr/sbin:/usr/bin HOME=/root LANG=C.UTF-8
umount --lazy /mnt
cd {CHECKOUT}
deploy/debian-packages {_TOOLS}
[ -e /opt/python/bin/python{_PYTHON} ] || micromamba create -qy -p /opt/python -c conda-forge python={_PYTHON}
ln -sf /opt/python/bin/python{_PYTHON} /usr/local/bin
exec "$@"
"""


def _create(root: Path) -> None:
    """Make a fresh installation that installs packages from the mirror, and starts none of their services."""
    trees.run("cp", "-a", trees.tree(SUITE), root)
    (root / "etc/apt/sources.list").write_text(trees.source_of(SUITE) + "\n")
    (root / "etc/machine-id").write_text(uuid.uuid4().hex + "\n")  # systemd-creds needs one.
    policy = root / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    trees.run("git", "init", root / CHECKOUT[1:])


def _refresh(root: Path) -> None:
    """Copy this machine's network settings, and this tree with its history and its uncommitted changes."""
    for path in filter(os.path.exists, _NETWORK_FILES):
        shutil.copy(path, root / path[1:])
    shutil.copy(shutil.which("micromamba"), root / "usr/local/bin")
    checkout = root / CHECKOUT[1:]
    # Unchanged files keep their times, so that make installs nothing again.
    options = ("--recursive", "--links", "--perms", "--checksum", "--delete")
    ignored = ("--exclude=/.git", "--exclude=/.cache", f"--exclude-from={ROOT}/.gitignore")
    trees.run("rsync", *options, *ignored, f"{ROOT}/", checkout)
    trees.run("git", "fetch", "--update-shallow", ROOT, "HEAD", cwd=checkout)
    trees.run("git", "reset", "FETCH_HEAD", cwd=checkout)


def main(command: list[str]) -> int:
    """Run the command, and return its exit status."""
    if not command:
        sys.exit(__doc__)
    if reason := missing("rsync"):
        sys.exit(reason)
    if not shutil.which("micromamba"):
        sys.exit(f"micromamba is missing; the root needs it to install Python {_PYTHON} from conda-forge")
    root = trees.cached(f"{SUITE}-root", _create)
    with root.with_suffix(".use").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit(f"another command is running in {root}; wait for its end")
        _refresh(root)
        print(f"running in {root}{CHECKOUT}", file=sys.stderr, flush=True)
        variables = {name: value for name, value in os.environ.items() if name not in _DROPPED_VARIABLES}
        enter = ["unshare", "--mount", "sh", "-ec", _ENTER, "sh", str(root)]
        return subprocess.run([*enter, *command], env=variables, check=False).returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
