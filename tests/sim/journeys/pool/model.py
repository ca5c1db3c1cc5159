"""The machines and applications that a seed draws, and what their administrator has done to them since."""

from __future__ import annotations

from dataclasses import dataclass, field
from random import Random
from typing import Literal, NamedTuple

from msgspec import Struct

MIB = 1 << 20
GIB = 1 << 30
#: A web server with a route and a secret, a database, and a migration.
SHOP = "shop"
#: A second copy of the shop's project.
STAGING = "staging"
#: A broker without a route, which files its data under its host name.
QUEUE = "queue"
#: A service without data, which uses much memory.
SEARCH = "search"
#: A web server with a route, which waits for a healthy ``finder``, and one further service for each of its traits.
OFFICE = "office"

#: What is special about a service of the office.
Trait = Literal["image volume", "unnamed volume", "written file", "exclusive", "nightly job", "bound port"]
#: What may stay broken for several steps.
Fault = Literal["disk", "link", "registry", "dependency"]

SIZES_GIB = (2, 2, 4, 8, 8, 16, 64)
#: The numbers of voters and agents, with their weights. Voters cost the most CPU time.
_SHAPES = {(1, 0): 2, (1, 2): 2, (2, 0): 1, (3, 0): 9, (3, 1): 7, (3, 2): 3, (4, 0): 1, (3, 4): 0.5, (5, 2): 0.5}


class Server(NamedTuple):
    """A machine. The names of agents begin with ``a``, and those of voters with ``m``."""

    name: str
    gib: int
    has_docker: bool = True
    site: str = ""  # a, b or c

    @property
    def is_agent(self) -> bool:
        return self.name.startswith("a")


class Pool(Struct, frozen=True, repr_omit_defaults=True):
    """The setting of a journey of the fleet."""

    seed: int
    servers: tuple[Server, ...]
    applications: tuple[str, ...] = (SHOP,)
    has_storage: bool = False  # on the first three voters; with sites, on all machines that may vote
    replicas: int = 1  # of the web servers
    heals: bool = False  # the services of the shop's copies
    has_priority: bool = False  # the shop, whose database then reserves memory
    is_constrained: bool = False  # the queue, to machines with a label
    search_gib: int = 1  # what the search uses, if its first machine has that much
    search_states: Literal["", "limit", "generous limit", "reservation"] = ""
    providers: str = ""  # of the sites a, b and c, one letter each
    round_trip_ms: int = 0  # between two sites
    is_labelled_late: bool = False  # the machines get the labels of their sites when everything runs
    has_default_checks: bool = False  # health checks run every 30 s
    traits: tuple[Trait, ...] = ()  # of the office
    has_real_timing: bool = False  # of Raft; a new leader's first turns are slow

    @property
    def has_sites(self) -> bool:
        return any(server.site for server in self.servers)

    def labels_of(self, server: Server) -> dict[str, str]:
        """Return the labels that say where a machine is."""
        provider = dict(zip("abc", self.providers, strict=False)).get(server.site)
        return {key: value for key, value in (("site", server.site), ("provider", provider)) if value}


def draw_pool(seed: int, random: Random) -> Pool:
    ((voters, agents),) = random.choices(list(_SHAPES), list(_SHAPES.values()))
    names = names_of(voters, agents)
    certain = random.choice(names)
    servers = tuple(Server(name, random.choice(SIZES_GIB), name == certain or random.random() < 0.88) for name in names)
    others = random.choice([(SEARCH,), (SEARCH,), (QUEUE,), (STAGING,), (QUEUE, SEARCH), (STAGING, SEARCH)])
    sizes = sorted(server.gib for server in servers if server.has_docker)
    return Pool(
        seed=seed,
        servers=servers,
        applications=(SHOP, *others),
        has_storage=voters >= 3 and random.random() < 0.8,
        replicas=random.choice([1, 1, 2]),
        heals=random.random() < 0.4,
        has_priority=random.random() < 0.25,
        is_constrained=random.random() < 0.4,
        search_gib=random.choice(sizes[-2:]) * 5 // 8,
        search_states=random.choice(["", "limit", "generous limit", "reservation"]),
    )


def names_of(voters: int, agents: int) -> list[str]:
    """Return the names of the machines."""
    return [f"m{number + 1}" for number in range(voters)] + [f"a{number + 1}" for number in range(agents)]


@dataclass
class PoolModel:
    """The cluster, as its administrator knows it."""

    pool: Pool
    servers: dict[str, Server]
    has_storage: bool = False
    #: the members of the storage when it was last known to have a copy in each of three sites
    spread_members: set[str] | None = None
    has_grown: bool = False
    drained: set[str] = field(default_factory=set)
    unlabelled: set[str] = field(default_factory=set)
    #: the applications that a person has stopped, or put into maintenance
    resting: set[str] = field(default_factory=set)
    #: the application that is being deployed with ``--maintenance``
    behind_page: str = ""
    #: the numbers of the shop's newest image, and of the newest value of its secret
    version: int = 1
    secret: int = 1
    #: the faults that last, each with the number of further steps for which it does
    faults: dict[Fault, int] = field(default_factory=dict)

    @property
    def is_quorum_at_risk(self) -> bool:
        """Return whether a lasting fault may leave the others without a quorum when a voter goes."""
        return "disk" in self.faults or "link" in self.faults

    @property
    def members(self) -> list[str]:
        """Return the machines that may vote."""
        return [name for name, server in self.servers.items() if not server.is_agent]

    def domains(self, level: str) -> dict[str, set[str]]:
        """Return the machines of each ``site``, or of each ``provider``."""
        domains: dict[str, set[str]] = {}
        for name, server in self.servers.items():
            domains.setdefault(self.pool.labels_of(server).get(level, ""), set()).add(name)
        return domains
