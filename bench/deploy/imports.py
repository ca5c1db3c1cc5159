"""The import of a large folder into a volume, beside tar through ssh to the same machine."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.real.apps.project import Project
from tests.real.network.current_engine import unpacked
from tests.real.network.machine import child_of
from tests.real.network.site import Site, missing, running_site

from ..lab import QUICK, Lab, MissingError
from ..table import Row
from ..waiting import until

MIB = 1 << 20
#: The MiB of the folder, and its numbers of files.
SIZE_MIB, FEW, MANY = 2048, 16, 200_000
QUICK_DIVISOR = 8
GOAL_RATIO, GOAL_MB = 2.0, 200
#: The machine that the project names.  It is a voter, so the client reaches it directly, as ssh does.
TARGET = 2


def large_files(lab: Lab) -> list[Row]:
    """``app deploy`` of a project with a folder of a few large files, until its release begins."""
    return [_compare(lab, FEW)]


def many_files(lab: Lab) -> list[Row]:
    """The same with many small files."""
    return [_compare(lab, MANY)]


@contextmanager
def site_with_ssh(lab: Lab) -> Iterator[tuple[Site, str]]:
    """Three voters, and the command with which the client logs in to the target."""
    if problem := missing():
        raise MissingError(problem)
    (folder := lab.folder / "imports").mkdir()
    with running_site(folder, 3, 0) as site:
        yield site, _start_sshd(site)


def _compare(lab: Lab, files: int) -> Row:
    site, ssh = lab.shared(site_with_ssh)
    divisor = QUICK_DIVISOR if lab.effort.deployments == QUICK.deployments else 1
    mib, files = SIZE_MIB // divisor, files // divisor
    lab.say(f"writing {files:,} files")
    project = Project(site, "archive", f"archive-{files}")
    data, copy = project.folder / "data", site.folder / "copy"
    for number in range(files):
        (data / str(number // 1000)).mkdir(parents=True, exist_ok=True)
        (data / f"{number // 1000}/{number}").write_bytes(os.urandom(mib * MIB // files))
    copy.mkdir()
    os.sync()
    begun = time.monotonic()
    site.client.ok("sh", "-ec", f"tar -C {data} -cf - . | {ssh} 'tar -C {copy} -xpf - && sync -f {copy}'", seconds=900)
    theirs = time.monotonic() - begun
    lab.say(f"tar through ssh took {theirs:.1f} s")
    ours, mb = _deploy(site, project)
    lab.say(f"the import took {ours:.1f} s; comparing the files")
    volume = site[TARGET].disk / f"docker/volumes/{project.name}.data-dir/_data"
    site.client.ok("diff", "--recursive", "--brief", str(data), str(volume), seconds=900)
    for folder in (data, copy):
        shutil.rmtree(folder)
    return Row(
        f"import of {mib} MiB in {files:,} files",
        f"{ours:.1f} s, {sum(mb.values()):.0f} MB more memory",
        f"tar through ssh {theirs:.1f} s",
        f"{ours / theirs:.2f}",
        f"<= {GOAL_RATIO:g}, < {GOAL_MB} MB",
        ours <= GOAL_RATIO * theirs and sum(mb.values()) < GOAL_MB,
        "both until the data is on the disk; memory: the whole client, and the growth of all three hosts",
        {"argosy_s": ours, "ssh_s": theirs, "peak_mb": mb},
    )


def _deploy(site: Site, project: Project) -> tuple[float, dict[str, float]]:
    """The seconds that the command takes, and the MB that each process needs for it."""
    hosts = {site[number].name: site.pid(number) for number in site.machines}
    for pid in hosts.values():
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
    before, client_mb = {name: peak_mb(pid) for name, pid in hosts.items()}, 0.0
    begun = time.monotonic()
    process = project.start("deploy", "--no-block")
    client = child_of(process)
    while process.poll() is None:
        with suppress(OSError):
            client_mb = max(client_mb, peak_mb(client))
        time.sleep(0.05)
    seconds, (output, _) = time.monotonic() - begun, process.communicate()
    if process.returncode:
        raise RuntimeError(output)
    return seconds, {"client": client_mb} | {name: peak_mb(pid) - before[name] for name, pid in hosts.items()}


def peak_mb(pid: int) -> float:
    """The most memory that a process has had."""
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(found[1]) * 1024 / 1e6 if found else 0.0


def _start_sshd(site: Site) -> str:
    """Start a server on the target; returns the client's command.  It is unpacked: an installed one would stay up."""
    root = unpacked("openssh-server", "openssh-server", "libwrap0", suite="bookworm")
    sshd = ("env", f"LD_LIBRARY_PATH={next(root.rglob('libwrap.so.0')).parent}", str(root / "usr/sbin/sshd"))
    machine, key = site[TARGET], site.folder / "ssh-key"
    site.client.ok("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(key))
    (known := site.folder / "known-hosts").write_text(f"{machine.address} {key.with_suffix('.pub').read_text()}")
    machine.ok("sh", "-c", "id sshd || echo sshd:x:990:65534::/run:/bin/false >> /etc/passwd")  # its own /etc
    machine.ok("mkdir", "/run/sshd")
    settings = (f"ListenAddress={machine.address}", f"AuthorizedKeysFile={key}.pub", "StrictModes=no", "PidFile=none")
    machine.spawn(*sshd, "-De", "-f", "/dev/null", "-h", str(key), *(f"-o{one}" for one in settings), log="sshd")
    ssh = ["ssh", "-F", "none", "-i", str(key), "-oBatchMode=yes", f"-oUserKnownHostsFile={known}", machine.address]
    until("sshd", lambda: site.client.run(*ssh, "true").returncode == 0)
    return shlex.join(ssh)
