"""Machines update themselves: a new signed version reaches all of them, then a broken one is rolled back.

Three machines with slots serve the example application the whole time; a client sees no request fail.
"""

from __future__ import annotations

import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

from actors.operator.verbs import kv as kv_verbs
from actors.operator.verbs import lock as lock_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import release as release_verbs
from actors.operator.verbs import unit as unit_verbs
from argosy.packages import PACKAGES, ROOT

from ..provision import local_cluster
from ..session import ClientSession
from .application import APIS, LBS, lb_ports, submit
from .signals import interrupt_on_signals
from .stage import MACHINES, STEP_S, DemoFailed, Stage, play
from .traffic import Traffic

#: The versions that are rolled out; they must differ from the installed one.
NEW = "demo-1"
BROKEN = "demo-2-broken"
#: Below the cluster's folder: their images and files, and the key that signs them.
RELEASES = "demo-releases"
KEY = f"{RELEASES}/release.key"


def run(folder: Path, offset: int, once: bool) -> int:
    """Run the demo; returns the exit status."""
    interrupt_on_signals()

    def create() -> None:
        _remove_earlier_demo(folder)
        local_cluster.create(folder, MACHINES, offset, slots=True)
        (folder / local_cluster.DEMO_MARK).touch()
        (folder / RELEASES).mkdir(mode=0o700)

    return play(folder, offset, once, create, lambda stage, session: _play(stage, session, folder))


def _remove_earlier_demo(folder: Path) -> None:
    """Remove the cluster that a demo has left in a folder, and nothing else that is there."""
    if not local_cluster.cluster_of(folder):
        return
    signs_of_a_demo = (local_cluster.DEMO_MARK, f"image-{NEW}")  # version 0.2.0 leaves only the second
    if not any((folder / name).exists() for name in signs_of_a_demo):
        raise DemoFailed(f"{folder} holds a cluster that is not a demo's; use another --dir")
    local_cluster.down(folder)
    for made in (*local_cluster.homes(folder), folder / RELEASES):
        if made.exists():
            shutil.rmtree(made)
    (folder / "cluster.json").unlink()


def _play(stage: Stage, session: ClientSession, folder: Path) -> None:
    stage.say(f"{MACHINES} machines with two slots each are up, with the version that was installed")
    submit(stage, session)
    session.call(kv_verbs.PUT(key="/config/db", value="db-1.example:5432"))
    client = Traffic(lb_ports(session))
    client.start()
    try:
        stage.await_("six servers behind the balancers", lambda: len(client.served_by) == len(APIS))
        _trust(folder)
        session.call(release_verbs.POLICY(policy={"commit_after": 1.0, "drain_limit": 60.0, "trial_limit": 30.0}))
        _new_version(stage, session, folder, client)
        _broken_version(stage, session, folder, client)
    finally:
        client.stop()
    if client.failed:
        raise DemoFailed(f"{client.failed} of {client.good + client.failed} requests failed: {client.last_error}")
    stage.say(f"{client.good} requests, none failed (slowest {client.slowest_s * 1000:.0f} ms)")


def _argosy(folder: Path, *arguments: str) -> str:
    done = subprocess.run(
        [sys.executable, "-P", "-m", "argosy", "--context", str(folder / "context.toml"), "release", *arguments],
        capture_output=True,
        text=True,
        env=local_cluster._clean_environment(),
        check=False,
    )
    if done.returncode:
        raise DemoFailed(f"release {arguments[0]}: {done.stderr.strip()}")
    return done.stdout


def _trust(folder: Path) -> None:
    """Create a signing key and trust it, as an operator would."""
    key = folder / KEY
    public = _argosy(folder, "keygen", str(key)).strip()
    _argosy(folder, "trust", "--public", public, "--key", str(key))


def _publish(folder: Path, version: str, sequence: int, broken: bool) -> None:
    """An image of this very program, with another version; a broken one fails its own check."""
    tree = folder / RELEASES / f"image-{version}"
    root = Path(ROOT)
    for package in PACKAGES:
        shutil.copytree(root / package, tree / package, ignore=shutil.ignore_patterns("__pycache__"))
    for library in root.glob("argosy__mypyc.*.so"):  # the code of the compiled modules
        shutil.copy(library, tree)
    if broken:
        check = tree / "checks" / "required.d" / "self-test"
        check.parent.mkdir(parents=True)
        check.write_text("#!/bin/sh\nexit 1\n")
        check.chmod(0o755)
    file = folder / RELEASES / f"argosy-{version}.release"
    _argosy(folder, "build", str(tree), str(file), "--version", version, "--sequence", str(sequence))
    _argosy(folder, "sign", str(file), "--key", str(folder / KEY))
    _argosy(folder, "publish", str(file))


def _machines(session: ClientSession) -> dict[str, dict[str, Any]]:
    return {row["machine"]: row for row in session.try_call(release_verbs.STATUS(), 3.0)["machines"]}


def _ports(session: ClientSession) -> list[int]:
    """The ports of the load balancers that run at this moment; machines come and go."""
    rows = session.try_call(unit_verbs.LIST(), 3.0)
    return [row["ports"]["http"] for row in rows if row["unit"].startswith("lb@") and row["ports"]]


def _new_version(stage: Stage, session: ClientSession, folder: Path, client: Traffic) -> None:
    _publish(folder, NEW, 1, broken=False)
    stage.say(f"version {NEW} is built, signed and published; rolling it out to a canary, then half, then all")
    session.call(release_verbs.ROLLOUT(version=NEW, plan={"canaries": 1, "waves": [50, 100], "soak": 1.0}))
    seen: dict[str, str] = {}

    def over() -> bool:
        client.ports = _ports(session) or client.ports
        rows = _machines(session)
        for name, row in rows.items():
            state = f"{row['state']} (version {row['version']}, slot {row['slot']})"
            if row["state"] in ("draining", "rebooting", "trial", "idle") and seen.get(name) != state:
                seen[name] = state
                stage.say(f"  {name}: {state}")
        free = not session.try_call(lock_verbs.STATUS(), 3.0)[0]["holders"]
        return (
            free and len(rows) == MACHINES and all(r["version"] == NEW and r["state"] == "idle" for r in rows.values())
        )

    stage.await_(f"version {NEW} on every machine", over, 3 * STEP_S)
    if {row["version"] for row in session.call(machine_verbs.LIST())} != {NEW}:
        raise DemoFailed("a machine says that it runs another version")
    _await_healthy(stage, session)
    stage.say(f"all machines run {NEW}; the client saw {client.good} pages, {client.failed} failures")


def _broken_version(stage: Stage, session: ClientSession, folder: Path, client: Traffic) -> None:
    _publish(folder, BROKEN, 2, broken=True)
    session.call(release_verbs.POLICY(policy={"trial_limit": 3.0}))
    stage.say(f"version {BROKEN}, which fails its own check, is rolled out")
    session.call(
        release_verbs.ROLLOUT(version=BROKEN, plan={"canaries": 1, "waves": [100], "soak": 1.0, "failures_max": 1})
    )

    def halted() -> bool:
        client.ports = _ports(session) or client.ports
        answer = session.try_call(release_verbs.STATUS(), 3.0)
        rows = {row["machine"]: row for row in answer["machines"]}
        back = all(row["version"] == NEW and row["state"] in ("refused", "halted") for row in rows.values())
        return bool(answer.get("halted")) and back and not session.try_call(lock_verbs.STATUS(), 3.0)[0]["holders"]

    stage.await_("the rollback of the canary, and the halt", halted, 2 * STEP_S)
    tried = [row for row in _machines(session).values() if row["failed"]]
    if len(tried) != 1:
        raise DemoFailed(f"{len(tried)} machines tried the broken version, not one")
    stage.say(f"{tried[0]['machine']} tried it, failed its check, and rolled back by itself; no other machine began")
    _await_healthy(stage, session)


def _await_healthy(stage: Stage, session: ClientSession) -> None:
    def is_healthy() -> bool:
        rows = {row["unit"].removesuffix(".service"): row for row in session.try_call(unit_verbs.LIST(), 3.0)}
        ready = all(row["state"] == "ready" for row in session.try_call(machine_verbs.LIST(), 3.0))
        return ready and all(rows[unit]["health"] == "passing" for unit in [*APIS, *LBS])

    stage.await_("all machines ready and all units healthy", is_healthy)
