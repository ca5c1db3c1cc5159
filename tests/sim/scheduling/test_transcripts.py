"""The moves that a fixed seed leads to, word for word, so that any change of the scheduler's decisions shows."""

from __future__ import annotations

from argosy_core.rules.records import MACHINES, MOVES, MachineRecord, load_moves, name_in
from kernel.sim import Faults

from ..half_dead import CONTAINER, DB, SOLO, WEB, HalfDeadSite, HalfDeadWorld

CACHE = CONTAINER.format(container="Volume=cache:/cache", more="MovableVolumes=cache")
FRAGILE = "[Container]\nImage=app:1\n[X-Argosy]\nReschedule=1\n"

TRANSCRIPT = """
drain m3
  db from m3 to m2: drain, its machine is drained
  fragile from m3 to m1: drain, its machine is drained
drain m2
  cache from m2 to m3: drain, its volume cache is being moved to m3
  db from m2 to m3: drain, its machine is drained
  web from m2 to m3: drain, its machine is drained
rebalance
  api from m1 to m2: rebalance, rebalanced
  web from m3 to m2: rebalance, rebalanced
fragile fails
  fragile from m1 to m2: failed, it failed there: exit-code
m3 loses its engine
  db from m3 to m1: constraint, the container engine of its machine does not answer
"""


class Transcript:
    """Lists the new moves after each step, and where the units run then."""

    def __init__(self, site: HalfDeadSite) -> None:
        self.lines: list[str] = []
        self._site = site
        self._seen: set[tuple[str, float]] = set()

    def note(self, step: str, seconds: float) -> None:
        site = self._site
        site.world.run(seconds)
        live = site.fleet.leader().host.raft.view.store.live
        self.lines.append(step)
        for key in sorted(key for key in live if key.startswith(MOVES)):
            unit = name_in(MOVES, key).removesuffix(".service")
            for move in load_moves(live[key].value):
                if (unit, move.time) not in self._seen:
                    self._seen.add((unit, move.time))
                    source = MachineRecord.load(live[MACHINES + move.source.encode()].value).name
                    self.lines.append(f"  {unit} from {source} to {site.where(unit)}: {move.cause}, {move.why}")


def test_the_moves_are_as_recorded() -> None:
    with HalfDeadWorld(1, Faults()) as world:
        site = HalfDeadSite(world)
        site.start(db=DB, cache=CACHE, solo=SOLO, web=WEB, api=WEB, fragile=FRAGILE)
        transcript = Transcript(site)
        for unit in ("db", "cache"):
            home = site.where(unit)
            site.fleet.do("machine.drain", machine=home)
            transcript.note(f"drain {home}", 1)
            site.fleet.do("machine.undrain", machine=home)
        site.fleet.do("cluster.rebalance", apply=True, per_minute=60)
        transcript.note("rebalance", 15)
        site.end("fragile")
        transcript.note("fragile fails", 8)
        home = site.where("db")
        site.strike(home, "no engine")
        transcript.note(f"{home} loses its engine", 36)
        assert "\n".join(["", *transcript.lines, ""]) == TRANSCRIPT
