"""A cluster on this machine: N hosts as processes on loopback, for a laptop and for tests.

Machine n keeps its state in ``DIR/m<n>/``.  A small supervisor restarts hosts that die, as an init system would;
``local kill`` simulates a power cut, and ``local boot`` switches the machine on again.
"""

from __future__ import annotations

import json
import os
import secrets
import shutil
import signal
import subprocess
import sys
import time
import tomllib
from contextlib import suppress
from pathlib import Path

from actors.operator.verbs import machine as machine_verbs
from argosy.drivers import boot as launcher
from argosy.drivers.containers import engine_networks
from argosy.drivers.machine.processes import has_ended, start_time
from argosy.drivers.units.credentials import Credentials
from argosy.drivers.units.labels import DIRECTORY_VARIABLE, kill_marked
from argosy.drivers.units.shipped_files import root_of
from argosy_core.store.protocol import EXTERNAL
from kernel.util.documents import Value, dump_toml
from transport import tls
lazy from argosy.host.membership import Membership, write_context, write_founding
lazy from transport import ca

from ..session import TIMED_OUT, ClientSession, default_context, die

#: The most machines of a local cluster.
MACHINES_MAX = 99
#: Seconds between polls of the host processes.
WATCH_S = 0.2
HTTP = 4000
GRPC = 2378
TRANSPORT = 7000
DNS = 5300
INGRESS_HTTP = 8000
INGRESS_HTTPS = 8400
#: A file in the folder of a cluster that only demos have used, and that the next one may therefore replace.
DEMO_MARK = "made-by-demo"


class LocalError(Exception):
    """The local cluster cannot do that; the text says why."""


def create(folder: Path, machines: int, offset: int, engine: str = "", slots: bool = False, store: str = "") -> None:
    """Lay out a new cluster's directories; an existing one is left as it is.

    ``engine``: where its containers run; they reach the store at the engine's bridge.
    ``slots``: its machines take releases.  ``store``: an etcd that keeps the log, as ``argosy start --store`` names it.
    """
    if not 1 <= machines <= MACHINES_MAX:
        raise LocalError(f"--machines: 1 to {MACHINES_MAX}, not {machines}")
    if not 0 <= offset <= 50_000:
        raise LocalError(f"--port-offset: 0 to 50000, not {offset}")
    marker = folder / "cluster.json"
    if marker.exists():
        known = json.loads(marker.read_text())
        if known["machines"] != machines or known["offset"] != offset:
            raise LocalError(
                f"{folder} holds a cluster of {known['machines']} machines at port offset "
                f"{known['offset']}; use another --dir, or these numbers"
            )
        return
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    cluster = secrets.token_hex(16)
    authority, key = ca.make_authority(cluster)
    ids = {n: secrets.token_hex(16) for n in range(1, machines + 1)}
    members = {
        ids[n]: (f"m{n}", f"127.0.0.1:{TRANSPORT + n + offset}", f"http://127.0.0.1:{HTTP + n + offset}") for n in ids
    }
    voters = frozenset([EXTERNAL] if store else ids.values())
    for n, machine in ids.items():
        home = folder / f"m{n}"
        home.mkdir(mode=0o700, exist_ok=True)
        if slots:
            (home / "slots").mkdir(mode=0o700)
        tls.save(home / "identity", ca.issue(authority, key, machine, "machine"))
        tls.write_private(home / "identity" / "ca.key", key)
        write_founding(home, members, voters)
        Membership(machine, cluster, True).save(home)
        (home / "host.toml").write_text(dump_toml(_settings(n, home, offset, engine, store)))
    endpoints = [members[ids[n]][1] for n in ids]
    write_context(folder, endpoints, authority, key)
    tls.write_private(marker, json.dumps({"machines": machines, "offset": offset, "cluster": cluster}).encode())


def _settings(n: int, home: Path, offset: int, engine: str, store: str) -> dict[str, Value]:
    """The configuration of host ``n``."""
    client = [f"{host}:{HTTP + n + offset}" for host in (("127.0.0.1", "docker0") if engine else ("127.0.0.1",))]
    settings: dict[str, Value] = {
        "name": f"m{n}",
        "data-dir": str(home),
        "transport": f"127.0.0.1:{TRANSPORT + n + offset}",
        "grpc": f"127.0.0.1:{GRPC + n + offset}",
        "supervisor": "built-in",  # systemd runs the units of one host only
        "client": client,
    }
    if engine:
        settings["engine"] = engine
    if store:
        settings |= {"store": store, "insecure": True}
    return settings


def make_default(folder: Path) -> bool:
    """Make this cluster's context the user's default; whether it is now.

    Another context stays the default, except that of a local cluster that does not run.
    """
    path = default_context()
    if path.is_symlink() and not _is_running(path.resolve().parent):
        path.unlink()
    if path.exists() or path.is_symlink():
        return path.is_symlink() and path.resolve() == (folder / "context.toml").resolve()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.symlink_to((folder / "context.toml").absolute())
    return True


def is_made_default(path: Path) -> bool:
    """Whether a path is the link that :func:`make_default` made.  The cluster's directory may have been deleted."""
    if path != default_context() or not path.is_symlink():
        return False
    target = path.readlink()
    is_local = (target.parent / "cluster.json").exists() or not target.parent.exists()
    return target.is_absolute() and target.name == "context.toml" and is_local


def _is_running(folder: Path) -> bool:
    """Whether a directory holds a cluster that runs; what is no local cluster counts as one that does."""
    if folder.exists() and not (folder / "cluster.json").exists():
        return True
    return folder.exists() and any(host_pid(home) for home in homes(folder))


def homes(folder: Path) -> list[Path]:
    """The machines' directories, in order; raises :class:`LocalError` if there is no cluster."""
    marker = folder / "cluster.json"
    if not marker.exists():
        raise LocalError(f"{folder} holds no local cluster; 'argosy up --dir {folder}' makes one")
    count = json.loads(marker.read_text())["machines"]
    return [folder / f"m{n}" for n in range(1, count + 1)]


def locate(given: str) -> Path:
    """A cluster's directory under the path that it was created with, by which its processes are recognized."""
    folder = Path(given).absolute()
    try:
        created = Path(tomllib.loads((folder / "m1" / "host.toml").read_text())["data-dir"]).parent
        return created if created.samefile(folder) else folder
    except OSError, ValueError, KeyError, TypeError:  # there is no cluster yet, or its host will name the error
        return folder


def cluster_of(folder: Path) -> str:
    """The id of the cluster in a directory; empty if there is none."""
    marker = folder / "cluster.json"
    return str(json.loads(marker.read_text())["cluster"]) if marker.exists() else ""


def home_of(folder: Path, machine: str) -> Path:
    """One machine's directory."""
    home = folder / machine
    if home not in homes(folder):
        raise LocalError(f"no machine {machine!r} in {folder}: {', '.join(h.name for h in homes(folder))}")
    return home


def host_pid(home: Path) -> int:
    """The host process of a machine; 0 if it does not run."""
    try:
        pid = int((home / "lock").read_text().strip() or 0)
        command = Path(f"/proc/{pid}/cmdline").read_bytes() if pid else b""
    except OSError, ValueError:
        return 0
    return pid if str(home).encode() in command and b"start" in command else 0


def launch(home: Path) -> subprocess.Popen[bytes]:
    """Start a host process; it logs to ``host.log``.  One with slots is started by their launcher."""
    start = ["start", "--config", str(home / "host.toml")]
    program = ["-P", "-m", "argosy.cli.main"]
    more = {}
    if (home / "slots").is_dir():
        program = [launcher.__file__, str(home)]
        more = {DIRECTORY_VARIABLE: str(home)}
    with open(home / "host.log", "ab") as log:
        return subprocess.Popen(
            [sys.executable, *program, *start],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            start_new_session=True,
            env={**_clean_environment(), "PYTHONHASHSEED": "0", **_newer_addresses(home), **more},
            cwd="/",
        )


def _newer_addresses(home: Path) -> dict[str, str]:
    """These settings are variables, not keys of ``host.toml``: a machine may return to a version that lacks them."""
    offset = json.loads((home.parent / "cluster.json").read_text())["offset"] + int(home.name.removeprefix("m"))
    return {
        "ARGOSY_DNS": f"127.0.0.1:{DNS + offset}",
        "ARGOSY_INGRESS_HTTP": f"127.0.0.1:{INGRESS_HTTP + offset}",
        "ARGOSY_INGRESS_HTTPS": f"127.0.0.1:{INGRESS_HTTPS + offset}",
    }


def _clean_environment() -> dict[str, str]:
    kept = {k: v for k, v in os.environ.items() if not k.startswith("ARGOSY_")}
    kept.pop("PYTHONDONTWRITEBYTECODE", None)  # compiling all modules again is half of what a restart costs
    root = str(Path(__file__).resolve().parents[3])
    kept["PYTHONPATH"] = root + (":" + kept["PYTHONPATH"] if kept.get("PYTHONPATH") else "")
    return kept


class HostSupervisor:
    """Keeps the hosts of a local cluster running until told to stop."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._children: dict[Path, subprocess.Popen[bytes]] = {}
        self._last: dict[Path, float] = {}
        self._stopping = False

    def run(self) -> None:
        """Watch until SIGTERM or SIGINT; then stop hosts and units."""
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, self._stop)
        tls.write_private(self.folder / "up.pid", f"{os.getpid()}\n".encode())
        while not self._stopping:
            self.poll()
            time.sleep(WATCH_S)
        self.stop_all()

    def _stop(self, *_: object) -> None:
        self._stopping = True

    def poll(self) -> None:
        """Start every host that should run and does not."""
        for home in homes(self.folder):
            child = self._children.get(home)
            if child is not None and child.poll() is None:
                continue
            if (home / "off").exists():
                continue
            now = time.monotonic()
            if now - self._last.get(home, -10.0) < 0.5 or (child is None and host_pid(home)):
                continue
            self._last[home] = now
            if child is not None:
                said = f"the host of {home.name} exited with status {child.returncode}; starting it again"
                with suppress(OSError):  # its terminal is gone, or the disk is full
                    print(said, file=sys.stderr, flush=True)
            self._children[home] = launch(home)

    def stop_all(self) -> None:
        """End the hosts, then everything that they ran."""
        for home, child in self._children.items():
            if not host_pid(home):  # It is still loading, so nobody else can find it.
                child.kill()
        stop_cluster(self.folder)
        for child in self._children.values():
            try:
                child.wait(10)
            except subprocess.TimeoutExpired:
                child.kill()
        (self.folder / "up.pid").unlink(missing_ok=True)


def stop_cluster(folder: Path) -> None:
    """End every host and unit of the cluster."""
    for home in homes(folder):
        pid = host_pid(home)
        if pid:
            _signal(pid, signal.SIGCONT)
            _signal(pid, signal.SIGINT)  # not SIGTERM: its units are not kept
    deadline = time.monotonic() + 5
    while any(host_pid(home) for home in homes(folder)) and time.monotonic() < deadline:
        time.sleep(0.05)
    for home in homes(folder):
        pid = host_pid(home)
        if pid:
            _signal(pid, signal.SIGKILL)
        kill_marked(str(home))
        Credentials(home).clear()
        shutil.rmtree(root_of(home), ignore_errors=True)
    for home in homes(folder):
        engine_networks.remove_all(home)


def _supervisor_pid(folder: Path) -> int:
    """The process that restarts the cluster's hosts; 0 if there is none, or only its zombie."""
    try:
        pid = int((folder / "up.pid").read_text())
    except OSError, ValueError:
        return 0
    return 0 if has_ended(pid, start_time(pid)) else pid


def down(folder: Path) -> None:
    """Stop the supervisor, the hosts and all that they ran."""
    if not (folder / "cluster.json").exists():
        raise LocalError(f"{folder} holds no local cluster to stop; 'argosy app stop APP' stops an application")
    watcher = _supervisor_pid(folder)
    if watcher and watcher != os.getpid():
        _signal(watcher, signal.SIGTERM)
        deadline = time.monotonic() + 15
        while _supervisor_pid(folder) == watcher and time.monotonic() < deadline:
            time.sleep(0.05)
    stop_cluster(folder)


def kill(folder: Path, machine: str) -> None:
    """A power cut: SIGKILL to the host process and all that it ran; it stays off."""
    home = home_of(folder, machine)
    (home / "off").touch()
    pid = host_pid(home)
    if pid:
        _signal(pid, signal.SIGKILL)
    kill_marked(str(home))
    pid = host_pid(home)
    if pid:
        _signal(pid, signal.SIGKILL)
    Credentials(home).clear()


def boot(folder: Path, machine: str) -> None:
    """Switch a machine on again; without a supervisor the host is started here."""
    home = home_of(folder, machine)
    (home / "off").unlink(missing_ok=True)
    if not _supervisor_pid(folder) and not host_pid(home):
        launch(home)


def pause(folder: Path, machine: str, stop: bool) -> None:
    """SIGSTOP or SIGCONT to the host process."""
    pid = host_pid(home_of(folder, machine))
    if not pid:
        raise LocalError(f"{machine} is not running; 'argosy local boot {machine} --dir {folder}' starts it")
    _signal(pid, signal.SIGSTOP if stop else signal.SIGCONT)


def _signal(pid: int, number: int) -> None:
    try:
        os.kill(pid, number)
    except ProcessLookupError:
        pass


def detach_watcher(cluster_dir: Path) -> None:
    """Start the supervisor of a local cluster in the background."""
    subprocess.Popen(
        [sys.executable, "-P", "-m", "argosy.cli.main", "local", "watch", "--dir", str(cluster_dir)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        start_new_session=True,
        cwd="/",
        stderr=(cluster_dir / "up.log").open("ab"),
        env=_clean_environment(),
    )


def await_cluster(session: ClientSession, machines: int) -> None:
    """Wait until this many machines are ready, or exit with what is missing."""
    deadline = time.monotonic() + session.timeout
    last = "no answer"
    while time.monotonic() < deadline:
        try:
            ready = [m for m in session.try_call(machine_verbs.LIST(), 2.0) if m["state"] == "ready"]
            if len(ready) >= machines:
                return
            last = f"{len(ready)} of {machines} machines are ready"
        except Exception as error:
            last = str(error)
        time.sleep(0.1)
    logs = Path(session.context).parent / "m*" / "host.log"
    die(f"the cluster did not come up: {last}; 'tail {logs}' shows the hosts' logs", TIMED_OUT)
