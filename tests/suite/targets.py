"""Which make target runs a test.  Together, the three targets run every test once.

``.ci/run`` runs the first two before each merge; ``docs/decisions/code.md#the-merge-check`` has the reasons.

``make test`` has a fixed list of places, so that a new area makes it neither slower nor dependent on more packages. Its
budget counts CPU time, because wall time mostly measures what ran beside a test.
"""

from __future__ import annotations

from enum import StrEnum

from .promises import PROOFS


class Target(StrEnum):
    QUICK = "test"
    SLOW = "test-slow"
    THOROUGH = "test-thorough"


#: The marks that assign a test to a target.  Each takes the reason as its argument.
MARKS = {"slow": Target.SLOW, "thorough": Target.THOROUGH}
#: Directories whose tests start real processes.
REAL = ("tests/real/", "tests/conformance/", "tests/deploy/")
#: All that `make test` collects: the layers below the actors, a sample of the simulator, the costs at the start and at
#: rest, and on real components the store, a failover and a Compose application. Their tests may need only the packages
#: of the make target `debian-quick`.
QUICK_PLACES = (
    "tests/actors/",
    "tests/argosy_core/store/",
    "tests/argosy/cli/test_imports.py",
    "tests/conformance/test_etcdctl3.py",
    "tests/conformance/test_recorded_requests.py",
    "tests/argosy_core/rules/",
    "tests/argosy/gateway/",
    "tests/kernel/",
    "tests/real/apps/test_first_site.py",
    "tests/real/faults/test_actor_kill.py",
    "tests/real/faults/test_kill.py",
    "tests/real/faults/test_power.py",
    "tests/real/network/test_modes.py",
    "tests/argosy/drivers/containers/test_idle_polls.py",
    "tests/sim/membership/test_lone_voter.py",
    "tests/sim/scheduling/test_bulk.py",
    "tests/sim/scheduling/test_churn.py",
    "tests/sim/scheduling/test_control_loop.py",
    "tests/sim/scheduling/test_partition_policy.py",
    "tests/sim/scheduling/test_placement.py",
    "tests/sim/scheduling/test_standby.py",
    "tests/sim/store/test_distance.py",
    "tests/sim/store/test_linearizability.py",
    "tests/sim/store/test_sets.py",
    "tests/sim/store/test_shared_writes.py",
    "tests/sim/store/test_unwatched_writes.py",
    "tests/suite/test_durations.py",
    "tests/test_manual.py",
    "tests/test_tidy.py",
    "tests/transport/",
)


def names_of(test: str) -> set[str]:
    """Return the name of a test with its parameters, and without."""
    return {test, test.partition("[")[0]}


def is_promise(test: str) -> bool:
    return bool(PROOFS & names_of(test))


def target_of(test: str, marked: Target | None = None) -> Target:
    """Choose the target of a test: by the list of promises, then by its mark, and then by its folder."""
    if not is_promise(test):
        if marked is not None:
            return marked
        if test.startswith(REAL):
            return Target.THOROUGH
    return Target.QUICK if test.startswith(QUICK_PLACES) else Target.SLOW


if __name__ == "__main__":
    print(*QUICK_PLACES)
