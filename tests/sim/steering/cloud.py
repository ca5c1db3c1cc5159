"""A simulated provider, which every machine reaches whatever happens between the machines."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from argosy_core.rules.ingress.records import UNIT
from argosy_core.rules.steering.dns import wanted_records
from argosy_core.rules.steering.ports import REQUEST_S, Assignment, Obstacle, RecordSet, Server, SteeringError
from argosy_core.rules.steering.probes import PROBE_S
from kernel.sim import SimMachine, World

from ..ingress.edge import Edge

ADDRESS, TOKEN = "198.51.100.10", "s3cret-token"
#: Hetzner's limit is a bucket of 3,600 requests that refills at one a second; DigitalOcean allows 250 a minute.
PER_MINUTE = 250


def address_of(name: str) -> str:
    return f"203.0.113.{int(name[1:]) + (0 if name[0] == 'm' else 100)}"


class SimCloud:
    """Servers are called like their machines.  A move takes a while, and locks the address meanwhile."""

    def __init__(self, world: World, names: list[str]) -> None:
        self.world = world
        self.servers = [Server(name, "eu", (address_of(name),)) for name in names]
        self.servers.append(Server("outsider", "eu", ("203.0.113.200",)))
        self.holder = ""
        self.move_s = 3.0
        self.delay: Callable[[], float] = lambda: 0.05  # before a request arrives
        self.fails: Callable[[], bool] = lambda: False
        self.tokens, self.writing_tokens = {TOKEN}, {TOKEN}
        self.refusing: set[str] = set()  # servers to which a move fails
        self.requests: list[float] = []
        self.in_flight = 0
        self.moves: list[tuple[str, str]] = []  # the sender and the server of each request to move, when it is sent
        self.on_move: Callable[[SimMachine], None] = lambda sender: None
        self.actions: list[str] = []
        self.records: dict[str, tuple[str, ...]] = {}
        self.command_s = 1.0
        self.commands: list[tuple[str, bytes]] = []
        self.accepted: dict[str, tuple[str, ...]] = {}
        self.locked: set[str] = set()  # servers that are busy with another action
        self.hung: set[str] = set()  # machines whose HAProxy answers nothing
        self.probes: list[str] = []

    def answers(self, name: str) -> bool:
        """Whether a machine's HAProxy answers.  It is a process of its own, so a pause of the host does not stop it."""
        shim = self.world.machines[name].place.shims.get(UNIT)
        return shim is not None and shim.main is not None and name not in self.hung

    def begin_move(self, server: str) -> str:
        if "running" in self.actions[-1:] or server in self.locked:
            raise SteeringError(Obstacle.UNAVAILABLE, "locked")
        number = len(self.actions)
        self.actions.append("running")

        def finish() -> None:
            self.actions[number] = "error" if server in self.refusing else "success"
            if server not in self.refusing:
                self.holder = server

        self.world.call_later(self.move_s, finish)
        return str(number)

    def check_rate(self) -> None:
        times = self.requests
        assert all(later - earlier > 60 for earlier, later in zip(times, times[PER_MINUTE:], strict=False))
        assert len(times) <= 60 + self.world.now, "at this rate, the limit of an hour would be used up"


class SimProviders:
    """The two ports of one machine."""

    def __init__(self, cloud: SimCloud, machine: SimMachine) -> None:
        self._cloud, self._machine = cloud, machine

    def _request(self, token, work, done, is_change=False) -> None:
        """A request that has timed out for its sender still arrives."""
        cloud, machine, life, delay = self._cloud, self._machine, self._machine.life, self._cloud.delay()

        def answer(value, error) -> None:
            if machine.alive and machine.life == life:
                machine.later(0.01, lambda: done(value, error))

        def arrive() -> None:
            cloud.in_flight -= 1
            cloud.requests.append(cloud.world.now)
            value = error = None
            try:
                if token not in (cloud.writing_tokens & cloud.tokens if is_change else cloud.tokens):
                    raise SteeringError(Obstacle.DENIED, "the provider rejects the token")
                if cloud.fails():
                    raise SteeringError(Obstacle.UNAVAILABLE, "the provider answers 503")
                value = work()
            except SteeringError as failure:
                error = failure
            if delay < REQUEST_S:
                answer(value, error)

        cloud.in_flight += 1
        cloud.world.call_later(delay, arrive)
        if delay >= REQUEST_S:
            cloud.world.call_later(REQUEST_S, lambda: answer(None, SteeringError(Obstacle.UNAVAILABLE, "no answer")))

    def assignments(self, account, done) -> None:
        self._request(account.token, lambda: [Assignment("1", ADDRESS, "eu", self._cloud.holder)], done)

    def servers(self, account, done) -> None:
        self._request(account.token, lambda: list(self._cloud.servers), done)

    def assign(self, account, assignment, server, done) -> None:
        self._cloud.moves.append((self._machine.name, server))
        self._cloud.on_move(self._machine)
        self._request(account.token, lambda: self._cloud.begin_move(server), done, is_change=True)

    def has_finished(self, account, action, done) -> None:
        def look() -> bool:
            if (status := self._cloud.actions[int(action)]) == "error":
                raise SteeringError(Obstacle.REFUSED, "the move has failed")
            return status == "success"

        self._request(account.token, look, done)

    def update_records(self, job, done) -> None:
        def update() -> list[RecordSet]:
            records, found = self._cloud.records, []
            for name in job.settings.zones:
                before = records.get(name, ())
                found.append(RecordSet(name, before, wanted_records(before, job.addresses), 300))
                if not job.is_dry_run:
                    records[name] = found[-1].after
            return found

        self._request(job.credentials, update, done, is_change=job.proves_access)

    def probe(self, address, proxy_protocol, done) -> None:
        cloud = self._cloud
        cloud.probes.append(address.host)
        name = next(server.id for server in cloud.servers if address.host in server.networks)
        is_answered = cloud.answers(name) and (self._machine.name, name) not in cloud.world.cut
        self._machine.later(0.01 if is_answered else PROBE_S, lambda: done(is_answered, None))

    def inspect(self, election, done) -> None:
        done(["10.0.0.1", address_of(self._machine.name)], None)

    def accept(self, addresses, done) -> None:
        self._cloud.accepted[self._machine.name] = addresses
        done(None, None)

    def run_command(self, election, machine, secret, done) -> None:
        cloud = self._cloud
        cloud.commands.append((machine, secret))

        def finish() -> None:
            if cloud.command_s > election.command_s:
                done(None, SteeringError(Obstacle.REFUSED, "--floating-command takes too long"))
            else:
                cloud.holder = machine
                done(None, None)

        self._machine.later(min(cloud.command_s, election.command_s), finish)


def add_providers(fleet, monkeypatch, cloud: SimCloud) -> None:
    """Put each machine into the cloud, from its next start on."""
    ports_of = fleet._ports

    def with_provider(machine):
        ports, identity, fatal = ports_of(machine)
        provider = SimProviders(cloud, machine)
        identity = replace(identity, ingress_http=f"{address_of(machine.name)}:80")
        return replace(ports, providers=provider, local_addresses=provider), identity, fatal

    monkeypatch.setattr(fleet, "_ports", with_provider)


class Rented(Edge):
    """Whole hosts with an ingress, at that provider."""

    def __init__(self, world: World, monkeypatch, size: int = 3, agents: int = 0) -> None:
        names = [*(f"m{n}" for n in range(1, size + 1)), *(f"a{n}" for n in range(1, agents + 1))]
        self.cloud = SimCloud(world, names)
        super().__init__(world, monkeypatch, size, agents)
        self.ask("ingress.enable")

    def prepare(self, fleet, monkeypatch) -> None:
        super().prepare(fleet, monkeypatch)
        add_providers(fleet, monkeypatch, self.cloud)

    def enable(self, **more):
        options = {"floating_provider": "hetzner", "floating_addresses": [ADDRESS], "floating_token": TOKEN}
        return self.ask("ingress.enable-with-provider", **options | more)

    def troubles(self) -> dict[str, dict]:
        problems = self.fleet.do("doctor")["problems"]
        return {problem["id"].rpartition("/")[2]: problem for problem in problems if "steering" in problem["id"]}
