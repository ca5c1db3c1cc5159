"""The command that completes names.  It reads this host's replica, so it needs no quorum."""

from __future__ import annotations

from functools import partial
from itertools import islice

from actors.operator.verbs.name import NamesArguments
from argosy_core.rules.apps.records import APPS
from argosy_core.rules.records import UNITS, VOLUMES, key_of, name_in, names_in
from argosy_core.store.store import Store, prefix_end

from ..call import Call
from ..state.app_services import names_of

#: The most names in an answer.
NAMES_MAX = 500
#: Keys of volumes that are read in one turn, and the most turns.  They are sorted by machine, not by name.
PAGE_KEYS = 5_000
PAGES_MAX = 20


async def list_names(call: Call, args: NamesArguments) -> list[str]:
    """The names with a prefix, sorted.

    Of too many, the first ones and the last: a shell inserts what all have in common, which the first alone overstate.
    """
    if args.kind == "machine":
        found = {machine.name for machine in call.fleet.machines().values() if machine.name.startswith(args.prefix)}
    elif args.kind == "service":
        found = {name for name in names_of(call.fleet, args.app).listed() if name.startswith(args.prefix)}
    elif args.kind == "volume":
        found = await _volumes(call, args.prefix)
    else:
        below = UNITS if args.kind == "unit" else APPS
        found = await call.read(partial(_first_and_last, below, args.prefix), linearizable=False)
    names = sorted(found)
    return names[:-1][: NAMES_MAX - 1] + names[-1:]


def _first_and_last(below: bytes, prefix: str, store: Store) -> set[str]:
    start = key_of(below, prefix)
    keys = partial(store.live.irange, start, prefix_end(start), inclusive=(True, False))
    return {name_in(below, key) for key in (*islice(keys(), NAMES_MAX), *islice(keys(reverse=True), 1))}


async def _volumes(call: Call, prefix: str) -> set[str]:
    def page(after: bytes, store: Store) -> list[bytes]:
        return list(islice(store.live.irange(after, prefix_end(VOLUMES), inclusive=(False, False)), PAGE_KEYS))

    found: list[str] = []
    after = VOLUMES
    for _ in range(PAGES_MAX):
        keys = await call.read(partial(page, after), linearizable=False)
        volumes = (names_in(VOLUMES, key)[1] for key in keys)
        found = sorted({*found, *(name for name in volumes if name.startswith(prefix))})
        del found[NAMES_MAX:-1]
        if len(keys) < PAGE_KEYS:
            break
        after = keys[-1]
    return set(found)
