"""A machine's network for the simulator: it records what it is asked to do, and moves no packets."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence

from argosy_core.rules.network.attachments import Bridge, SavedAttachments
from argosy_core.rules.network.check import Finding, Result, Step, Target
from argosy_core.rules.network.plan import ETHERNET_MTU, Applied, Plan, Survey, path_mtu
from argosy_core.rules.network.port import Done, MachineNetwork, NetworkError, NetworkState, Overlay, ProgramFailed
from argosy_core.rules.network.ranges import Route, collision
from argosy_core.rules.network.records import NetworkConfig, PeerRecord


class SimOverlay(Overlay):
    """Keeps the plan, as a disk and a kernel do.  Tests set its attributes to describe the machine."""

    def __init__(self, peer: PeerRecord, scripts: dict[str, list[str]]) -> None:
        self.peer = peer
        self.founds = False
        self.missing = ""
        #: the failure of a program that runs only when it is tested
        self.dormant_fault = ""
        self.routes: list[Route] = []
        self.containers = 0
        self.plan: Plan | None = None
        self.passes = 0
        self.checked: list[str] = []  # the names of the targets
        #: whether the tunnel to the peer with a subnet works
        self.hears: Callable[[str], bool] = lambda subnet: True
        self._is_test = False
        self._received = Counter[str]()
        self._scripts = scripts

    def call[T](self, work: Callable[[], T], done: Callable[[T | None, BaseException | None], None]) -> None:
        try:
            result = work()
        except NetworkError as error:
            done(None, error)
        else:
            done(result, None)

    def is_founder(self) -> bool:
        return self.founds

    def end_founding(self) -> None:
        self.founds = False

    def saved_plan(self) -> Plan | None:
        return self.plan

    def identity(self) -> PeerRecord:
        return self.peer

    def survey(self, config: NetworkConfig) -> Survey:
        return Survey(self.missing, collision(config, self.routes), True, self.containers)

    def apply(self, plan: Plan) -> Applied:
        if self.missing:
            raise ProgramFailed(self.missing)
        if self._is_test and self.dormant_fault:
            raise ProgramFailed(self.dormant_fault)
        self._is_test = False
        self.plan = plan
        self.passes += 1
        lost = tuple(table for table, scripts in self._scripts.items() if not scripts)
        return Applied("kernel", path_mtu(plan.config, ETHERNET_MTU), lost_tables=lost)

    def retest_programs(self) -> None:
        self._is_test = True

    def remove(self) -> None:
        self.plan = None

    def ping_tunnels(self, subnets: Sequence[str]) -> dict[str, int]:
        self._received.update(filter(self.hears, subnets))
        return {subnet: self._received[subnet] for subnet in subnets}

    def open_probe(self) -> bool:
        return True

    def check(
        self, targets: Sequence[Target], done: Callable[[list[Finding] | None, BaseException | None], None]
    ) -> None:
        self.checked += [target.name for target in targets]
        done(
            [Finding(Step.PATH, Result.SKIPPED, target.name, "the simulator moves no packets") for target in targets],
            None,
        )


class SimBridge(Bridge):
    """Keeps what is saved, as a disk does."""

    def __init__(self) -> None:
        self.saved = SavedAttachments()

    def save(self, saved: SavedAttachments, done: Done) -> None:
        self.saved = saved
        done("", None)

    def restore_ports(self, done: Done) -> None:
        done("", None)


def simulated_peer(number: int) -> PeerRecord:
    """A valid address and key for the machine with this number."""
    return PeerRecord(f"172.20.{number // 250}.{number % 250 + 1}", f"{number:042d}A=")


class SimNetwork(MachineNetwork):
    """Answers at once.  While ``failure`` is set, every change fails with that text."""

    def __init__(self, number: int = 0) -> None:
        """``number`` tells the machines of a cluster apart."""
        self.state = NetworkState()
        self.failure = ""
        #: the scripts that were applied to each table since it was last lost
        self.scripts: dict[str, list[str]] = {}
        self.commands: list[tuple[str, ...]] = []
        self._overlay = SimOverlay(simulated_peer(number), self.scripts)

    @property
    def overlay(self) -> SimOverlay:
        return self._overlay

    def nft(self, table: str, script: str, done: Done) -> None:
        scripts = self.scripts.setdefault(table, [])
        if not self._fails(done):
            scripts.append(script)
            done("", None)

    def adopt(self, table: str, done: Callable[[bool | None, BaseException | None], None]) -> None:
        done(bool(self.scripts.setdefault(table, [])), None)

    def run(self, argv: Sequence[str], done: Done, stdin: str = "") -> None:
        if not self._fails(done):
            self.commands.append(tuple(argv))
            done("", None)

    def flush(self) -> None:
        """Lose all tables, as by ``nft flush ruleset``."""
        for scripts in self.scripts.values():
            scripts.clear()

    def _fails(self, done: Done) -> bool:
        if self.failure:
            done(None, NetworkError(self.failure))
        return bool(self.failure)
