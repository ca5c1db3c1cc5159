"""Draws how the machines of a journey are spread over sites and providers."""

from __future__ import annotations

from random import Random

from msgspec.structs import replace

from .model import SIZES_GIB, Pool, Server, draw_pool

#: Lower seeds have a single site. Those of the older planted defects are among them.
FIRST_SEED = 2000
#: The layouts with their weights; see :func:`servers_in`. Machines that may vote cost the most CPU time.
_LAYOUTS = {
    "abc": 5,
    "abc+a": 2,
    "abc+aa": 4,
    "abc+abc": 2,
    "aabc": 3,
    "aab": 1,
    "aaa+b": 1,
    "aab+c": 0.5,
    "aabbc": 1,
    "aaabc": 1,
    "aaabb": 0.3,
    "aabbcc": 1.5,
    "aaabbc": 0.7,
}


def servers_in(layout: str, gib: int = 8) -> tuple[Server, ...]:
    """Return equal machines. Each letter is the site of one, and those after a ``+`` are agents."""
    members, _, agents = layout.partition("+")
    return tuple(
        Server(f"{prefix}{number}", gib, site=site)
        for prefix, sites in (("m", members), ("a", agents))
        for number, site in enumerate(sites, 1)
    )


def draw_sites(seed: int, random: Random) -> Pool:
    """Return the applications of an ordinary pool, on machines in several sites."""
    pool = draw_pool(seed, random)
    (layout,) = random.choices(list(_LAYOUTS), list(_LAYOUTS.values()))
    members, _, agents = layout.partition("+")
    members = random.choice([members, "".join(random.sample(members, len(members)))])
    servers = servers_in(f"{members}+{agents}", gib=random.choice([4, 8, 16]))
    if random.random() < 0.4:
        servers = tuple(server._replace(gib=random.choice(SIZES_GIB)) for server in servers)
    sizes = sorted(server.gib for server in servers)
    return replace(
        pool,
        servers=servers,
        has_storage=random.random() < 0.85,
        search_gib=random.choice(sizes[-2:]) * 5 // 8,
        providers=random.choice(["", "", "xxx", "xxy", "xyz"]),
        round_trip_ms=random.choice([0, 0, 5, 18]),
        is_labelled_late=random.random() < 0.25,
    )
