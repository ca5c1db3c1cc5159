"""Draws the pools that are spread over sites and providers, and those with ordinary applications."""

from __future__ import annotations

from random import Random

from msgspec.structs import replace

from .model import OFFICE, SHOP, SIZES_GIB, Pool, Server, Trait, draw_pool, names_of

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
#: Of ordinary pools: the numbers of voters and agents, and the shares that have each trait, or real timing.
_ORDINARY_SHAPES = ((1, 0), (1, 0), (1, 1), (1, 1), (1, 2), (3, 0), (3, 0), (3, 0), (3, 1))
_TRAIT_SHARES: dict[Trait, float] = {
    "image volume": 0.25,
    "unnamed volume": 0.12,
    "written file": 0.15,
    "nightly job": 0.5,
    "bound port": 0.15,
}
_REAL_TIMING_SHARE = 0.06


def servers_in(layout: str, gib: int = 8) -> tuple[Server, ...]:
    """Return equal machines. Each letter is the site of one, and those after a ``+`` are agents."""
    members, _, agents = layout.partition("+")
    return tuple(
        Server(f"{prefix}{number}", gib, site=site)
        for prefix, sites in (("m", members), ("a", agents))
        for number, site in enumerate(sites, 1)
    )


def ordinary(seed: int, *traits: Trait, voters: int = 3, agents: int = 0) -> Pool:
    """Return equal machines in one site, with the office. An exclusive service needs Raft's real timing."""
    servers = tuple(Server(name, 8) for name in names_of(voters, agents))
    return Pool(seed, servers, (OFFICE,), has_default_checks=True, traits=traits, has_real_timing="exclusive" in traits)


def draw_ordinary(seed: int, random: Random) -> Pool:
    """Return the office on a few machines. They are few because its steps take minutes."""
    has_real_timing = random.random() < _REAL_TIMING_SHARE
    voters, agents = (3, 2) if has_real_timing else random.choice(_ORDINARY_SHAPES)
    traits = [trait for trait, share in _TRAIT_SHARES.items() if random.random() < share]
    if "unnamed volume" in traits and "image volume" in traits:
        traits.remove("image volume")
    if has_real_timing:
        traits.append("exclusive")
    has_shop = random.random() < 0.2 and not has_real_timing
    return replace(
        ordinary(seed, *traits, voters=voters, agents=agents),
        applications=(OFFICE, SHOP) if has_shop else (OFFICE,),
        has_storage=has_shop and voters >= 3,
        replicas=random.choice([1, 1, 2]),
    )


def draw_sites(seed: int, random: Random) -> Pool:
    """Return the applications of a pool in one site, on machines in several sites."""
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
