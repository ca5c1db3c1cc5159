"""Which make target runs a test.  Together, the three targets run every test once.

``.ci/run`` runs the first two before each merge; ``docs/decisions/code.md#the-merge-check`` has the reasons.
"""

from __future__ import annotations

from enum import StrEnum

from .promises import PROOFS


class Target(StrEnum):
    QUICK = "test"
    SLOW = "test-slow"
    THOROUGH = "test-thorough"


#: Directories whose tests start real processes.
REAL = ("tests/real/", "tests/conformance/", "tests/deploy/")
#: A real test that costs this much CPU time runs before a merge only if it proves a promise.
REAL_CPU_S = 0.3
#: Any other test runs before a merge if it costs less than this.
CHEAP_CPU_S = 1.0
#: In `QUICK_PLACES`, it runs in `make test` if it costs less than this.
QUICK_CPU_S = 0.5

#: Tests that hold the whole source to a rule, or that guard production from a release: they run before a merge whatever
#: they cost.
RULES = (
    "tests/interface/",
    "tests/sim/journeys/test_coverage.py",
    "tests/sim/journeys/test_journeys.py",
    "tests/sim/rehearsals/",
    "tests/sim/security/test_authorized_writes.py",
    "tests/sim/updates/test_bad_updates.py::test_a_bad_release_is_rolled_back_on_its_canary[containers]",
    "tests/sim/updates/test_bad_updates.py::test_bad_packages_harm_one_machine[containers]",
    "tests/suite/",
    "tests/test_tidy.py",
    "tests/test_manual.py",
    "tests/test_compiled_modules.py",
    "tests/test_wheel.py",
    "tests/test_skips.py",
    "tests/test_fuzz.py",
    "tests/brain/test_command_literals.py",
    "tests/brain/test_previous_version.py",
    "tests/cli/test_typed_answers.py",
    "tests/metrics/test_catalogue.py",
)
#: All that `make test` collects: the layers below the actors, and on real components the store, a failover and a Compose
#: application. Their tests may need only the packages of the make target `debian-quick`.
QUICK_PLACES = (
    "tests/actors/",
    "tests/brain/",
    "tests/conformance/test_etcdctl3.py",
    "tests/conformance/test_recorded_requests.py",
    "tests/fleet/",
    "tests/gateway/",
    "tests/kernel/",
    "tests/real/apps/test_first_site.py",
    "tests/real/faults/test_actor_kill.py",
    "tests/real/faults/test_kill.py",
    "tests/real/faults/test_power.py",
    "tests/sim/scheduling/",
    "tests/sim/store/",
    "tests/suite/test_budgets.py",
    "tests/test_manual.py",
    "tests/test_tidy.py",
    "tests/transport/",
)


def names_of(test: str) -> set[str]:
    """Return the name of a test with its parameters, and without."""
    return {test, test.partition("[")[0]}


def is_promise(test: str) -> bool:
    return bool(PROOFS & names_of(test))


def target_of(test: str, cpu_s: float, is_marked_thorough: bool = False) -> Target:
    """Choose the target of a test from its recorded CPU time, which is zero for a new one."""
    if not is_promise(test):
        limit_s = REAL_CPU_S if test.startswith(REAL) else CHEAP_CPU_S
        if is_marked_thorough or (cpu_s >= limit_s and not test.startswith(RULES)):
            return Target.THOROUGH
    if not test.startswith(QUICK_PLACES):
        return Target.SLOW
    if cpu_s < QUICK_CPU_S or is_promise(test) or test.startswith(RULES):
        return Target.QUICK
    return Target.SLOW


if __name__ == "__main__":
    print(*QUICK_PLACES)
