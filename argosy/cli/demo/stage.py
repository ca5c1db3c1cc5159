"""What the demos share: a local cluster's start and end, and the display of the steps."""

from __future__ import annotations

import shlex
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from rich.console import Group
from rich.live import Live
from rich.panel import Panel
from rich.text import Text

from actors.operator.verbs import cluster as cluster_verbs
from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import unit as unit_verbs

from ..output import screen, show
from ..provision import local_cluster
from ..session import ClientSession

MACHINES = 3
#: The route of the example; browsers and curl take every name below localhost for loopback.
SHOP_HOST = "shop.localhost"
#: The longest wait for one step, in seconds; generous, so that a slow machine passes too.
STEP_S = 180.0


class DemoFailed(Exception):
    """A step did not hold."""


class Stage:
    """Shows the machines, units and steps: live in a terminal, lines when piped."""

    def __init__(self, session: ClientSession) -> None:
        self.session = session
        self.steps: list[str] = []
        self._live: Live | None = None
        self._begun = time.monotonic()
        self._done = threading.Event()

    def __enter__(self) -> Stage:
        if sys.stdout.isatty():
            self._live = Live(self._render(), console=screen.console, refresh_per_second=4)
            self._live.start()
            threading.Thread(target=self._refresh, daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self._done.set()
        if self._live is not None:
            self._live.update(self._render())
            self._live.stop()

    def _refresh(self) -> None:
        viewer = ClientSession(self.session.context, self.session.endpoint, 2.0)
        while not self._done.wait(0.4):
            assert self._live is not None
            self._live.update(self._render(viewer))

    def _render(self, viewer: ClientSession | None = None) -> Group:
        parts: list[Any] = []
        if viewer is not None:
            try:
                status = viewer.try_call(cluster_verbs.STATUS(), 2.0)
                machines = viewer.try_call(machine_verbs.LIST(), 2.0)
                units = viewer.try_call(unit_verbs.LIST(), 2.0)
                head = f"leader {status['leader'] or '-'}, term {status['term']}, tolerates {status['quorum_margin']}"
                parts.append(Panel(screen.table(show.lines(machines, show.MACHINE_COLUMNS)), title=head))
                parts.append(Panel(screen.table(show.lines(units, show.UNIT_COLUMNS)), title="units"))
            except Exception as error:
                parts.append(Panel(Text(str(error)), title="waiting"))
        parts.append(Panel(Text("\n".join(self.steps[-14:])), title="events"))
        return Group(*parts)

    def say(self, text: str) -> None:
        """Show an event."""
        line = f"[{time.monotonic() - self._begun:6.1f} s] {text}"
        self.steps.append(line)
        if self._live is None:
            print(line, flush=True)

    def await_(self, what: str, condition: Callable[[], Any], seconds: float = STEP_S) -> Any:
        """Wait for something to hold, or fail the demo."""
        deadline = time.monotonic() + seconds
        last: Any = None
        while time.monotonic() < deadline:
            try:
                last = condition()
                if last:
                    return last
            except Exception as error:
                last = error
            time.sleep(0.2)
        raise DemoFailed(f"{what}: not within {seconds:g} s (last seen: {last})")


def failed(error: Exception) -> int:
    """Print why the demo failed; returns the exit status."""
    print(f"argosy: demo failed: {error}", file=sys.stderr)
    return 1


def play(
    folder: Path, offset: int, once: bool, create: Callable[[], None], steps: Callable[[Stage, ClientSession], None]
) -> int:
    """Create a local cluster, start it, and play a demo's steps; the exit status."""
    session = ClientSession(str(folder / "context.toml"), "", STEP_S)
    try:
        create()
    except (DemoFailed, local_cluster.LocalError) as error:  # whatever is in the folder is not this demo's to stop
        return failed(error)
    except OSError as error:
        return failed(DemoFailed(f"no cluster can be created in {folder}: {error}; use another --dir"))
    try:
        local_cluster.detach_watcher(folder)
        local_cluster.await_cluster(session, MACHINES)
        with Stage(session) as stage:
            steps(stage, session)
    except (DemoFailed, local_cluster.LocalError, OSError) as error:
        down(folder)
        return failed(error)
    except SystemExit:  # a command that failed has said why
        down(folder)
        raise
    except KeyboardInterrupt:
        down(folder)
        return 130
    if once:
        down(folder)
        print("all steps passed; everything is stopped")
        return 0
    stay(session, folder, offset)
    return 0


def down(folder: Path) -> None:
    """Stop the cluster, if there is one."""
    try:
        local_cluster.down(folder)
    except local_cluster.LocalError:
        pass


def stay(session: ClientSession, folder: Path, offset: int) -> None:
    """Print the URLs to open, and wait for Ctrl-C."""
    rows = session.call(unit_verbs.LIST())
    print("\nopen:")
    for row in rows:
        if row["unit"].startswith("lb@"):
            print(f"  http://127.0.0.1:{row['ports']['http']}/   the page, through {row['unit']} on {row['machine']}")
    if any(row["unit"].startswith("shop@") for row in rows):
        port = local_cluster.INGRESS_HTTPS + 1 + offset
        print(
            f"  https://{SHOP_HOST}:{port}/   the page, through the ingress ('argosy certificate authority' signs it)"
        )
    print(f"  http://127.0.0.1:{local_cluster.HTTP + 1 + offset}/   the machines and their units, live")
    print(f"  http://127.0.0.1:{local_cluster.HTTP + 1 + offset}/v2/keys/services?recursive=true   the store")
    print(f"  http://127.0.0.1:{local_cluster.HTTP + 1 + offset}/metrics   metrics")
    print(f"try:  argosy --context {shlex.quote(session.context)} unit list\nCtrl-C stops everything")
    try:
        while True:
            time.sleep(1)
    except KeyboardInterrupt:
        down(folder)
