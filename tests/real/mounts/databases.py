"""The volumes that a guest writes to until its power is cut, and that this machine then reads."""

from __future__ import annotations

import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from argosy.drivers.ceph.clients.volumes import CephVolumes
from kernel.ports.replicated import Stored

MIB, COMMITS = 1 << 20, 20
POSTGRES, SQLITE, CONTROL, UPLOADS = Stored("pg"), Stored("sqlite"), Stored("control"), Stored("uploads", "shared")
#: SQLite on the default mount.  ``CONTROL`` has neither ``sync`` nor Argosy's writeback.
DEFAULT = Stored("default")


def mounted(port: CephVolumes, volume: Stored, sync: bool, size: int = 256 * MIB) -> Path:
    port.create(volume, size)
    port.attach(volume)
    return Path(port.mount(volume, sync))


@contextmanager
def postgres(port: CephVolumes) -> Iterator[Callable[..., str]]:
    """Mounts its volume where its user can reach that; the result runs one of its programs."""
    path, folder = mounted(port, POSTGRES, sync=False), tempfile.mkdtemp()
    shutil.chown(path, "nobody")
    subprocess.run(["mount", "--bind", path, folder], check=True)
    (path / "postmaster.pid").unlink(missing_ok=True)

    def run(program: str, *arguments: str, stdin: str = "") -> str:
        argv = [max(Path("/usr/lib/postgresql").glob(f"*/bin/{program}")), *arguments]
        variables = {"PGDATA": folder, "PGHOST": "127.0.0.1", "PGDATABASE": "postgres", "PGCTLTIMEOUT": "600"}
        return subprocess.check_output(argv, input=stdin, user="nobody", env=variables, cwd=folder, text=True)

    try:
        yield run
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)
        Path(folder).rmdir()  # also unmounts the copies in mount namespaces that were created meanwhile
        port.detach(POSTGRES)
