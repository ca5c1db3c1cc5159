"""One endpoint changes in a hollow fleet: which machines hear of it.

The fleet has no private network, for which each machine would keep the subnets of all others in this one's memory.
"""

from __future__ import annotations

import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from transport.errors import RemoteError

from ..fleets import hollow_fleet
from ..lab import Lab
from ..table import Row
from ..waiting import until
from .fleet_child import APPLIED, CHANGING, FOLLOWS, HEARD, INGRESSES, LABEL, ROUTES, SERVICES_FILE, USERS, notes_of

#: Seconds of the hosts' clocks for which further machines may hear of the change.
LINGER_S = 5.0
_OTHER = hollow_fleet.UNIT + "[X-Argosy]\nService=s%i\nPort=http\n"
_ROUTED = hollow_fleet.UNIT + "[X-Argosy]\nRoute=changing.test\n"


class _Fleet(hollow_fleet.HollowFleet):
    child = "bench.traffic.fleet_child"

    def look_up_names(self, services: int) -> None:
        """Let each machine use one service."""
        (self.folder / SERVICES_FILE).write_text(str(services))
        for _, process in self.shares:
            assert process.stdin is not None
            process.stdin.write(b"\n")
            process.stdin.flush()

    def noted(self, what: str) -> set[int]:
        """The machines that have noted something."""
        lines = [line.split() for line in notes_of(self.folder).read_text().splitlines()]
        return {int(words[1]) for words in lines if words[0] == what}


def reach(lab: Lab) -> list[Row]:
    """Each machine uses one service; ten use the one that gets a second instance, and three run an ingress."""
    lab.unshare()
    sizes = lab.effort.traffic
    slower = hollow_fleet.slower_for(sizes.machines)
    fleet = _Fleet(Path(tempfile.mkdtemp(dir=lab.folder)), sizes.machines, slower, lab.say)
    concerned = {*USERS, *INGRESSES}
    with ExitStack() as stack:
        stack.callback(fleet.stop)
        fleet.start()
        notes_of(fleet.folder).touch()
        fleet.start_machines(hollow_fleet.PATIENCE_S, False)
        with suppress(RemoteError):  # it waits in vain for a simulated process to notify; the notes show the outcome
            fleet.ask("ingress.enable", None, 120.0, machine_metadata=[f"{LABEL}=yes"], within=1.0)
        fleet.submit("s@.service", _OTHER)
        fleet.submit(f"{CHANGING}@.service", _ROUTED)
        fleet.change("start", f"s@{{1..{sizes.services - 1}}}", f"{CHANGING}@1", seconds=hollow_fleet.PATIENCE_S)
        until("the ingresses", lambda: fleet.noted(ROUTES) == set(INGRESSES), hollow_fleet.START_S, 1.0)
        fleet.look_up_names(sizes.services - 1)
        until("all to follow", lambda: len(fleet.noted(FOLLOWS)) == sizes.machines, hollow_fleet.PATIENCE_S, 1.0)
        begun = time.monotonic()
        fleet.ask("unit.start", None, 120.0, units=[f"{CHANGING}@2"], no_block=True)
        until("the change", lambda: fleet.noted(APPLIED) >= concerned, hollow_fleet.START_S, 0.1)
        seconds = time.monotonic() - begun
        time.sleep(LINGER_S * fleet.slower)  # the measurement itself
        heard = fleet.noted(HEARD) | fleet.noted(APPLIED)
    return [
        Row(
            f"one endpoint changes among {sizes.services:,} services, {sizes.machines:,} machines",
            f"{len(heard)} machines hear of it",
            f"{len(USERS)} use the service, {len(INGRESSES)} run an ingress",
            f"{len(heard) / len(concerned):.2f}x",
            "only those",
            heard == concerned,
            f"they had applied it {seconds:.1f} s after the command that started the instance",
            {"others": sorted(heard - concerned)},
        )
    ]
