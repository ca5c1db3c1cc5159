"""Draws a journey from a seed, replays given steps, and shortens a journey that has failed."""

from __future__ import annotations

import tempfile
import textwrap
import traceback
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random

from msgspec.structs import fields, replace

from ..indexes import build_indexes, lasting_differences
from . import rules
from .model import Model
from .pool import layouts
from .pool import steps as pool_steps
from .pool.admin import Admin
from .pool.model import Pool, PoolModel, draw_pool
from .project import APP, NEIGHBOUR
from .rules import Rule, Violation, require
from .site import Setting
from .steps import STEPS, STEPS_WITH_PREVIEWS, Step
from .user import CtrlC, PowerCut, User

#: The steps of a random journey.
LENGTH = 16
#: The steps of a journey of the fleet, each of which takes far more virtual time.
POOL_LENGTH = 5
#: The steps of a journey with ordinary applications, whose health checks make each take minutes.
ORDINARY_LENGTH = 4
#: The share of steps that get a fault.
_FAULT_SHARE = 0.2
#: One of so many journeys has three machines, which cost three times as much as one.
_THREE_MACHINES_EVERY = 9
#: One of so many journeys of the fleet has a single site, and so perhaps fewer than three voters.
_ONE_SITE_EVERY = 5
#: The seeds whose projects have plain files and no previews. Those of the mutants are among them.
_PLAIN_SEEDS = range(17, 6000)


@dataclass(frozen=True)
class Journey:
    """A journey that has ended."""

    setting: Setting | Pool
    steps: list[Step]
    transcript: list[tuple[str, str]]
    counts: Counter[str]
    violation: Violation | None

    def report(self, with_output: bool = False) -> str:
        """Return the commands, the broken rule, and the call that repeats the journey."""
        lines = []
        for command, output in self.transcript:
            lines.append(command)
            if with_output and output:
                lines.append(textwrap.indent(output.rstrip(), "    "))
        return "\n".join([*lines, str(self.violation or "passed"), f"replay({self.setting}, {self.steps})"])


def travel(seed: int) -> Journey:
    """Run the random journey of a seed."""
    setting = Setting(
        seed,
        machines=1 if seed % _THREE_MACHINES_EVERY else 3,
        has_storage=bool(seed % 2),
        has_awkward_files=seed not in _PLAIN_SEEDS,
    )
    kinds = STEPS if seed in _PLAIN_SEEDS else STEPS_WITH_PREVIEWS
    return _run(setting, lambda model: _draw_steps(Random(seed), model, dict.fromkeys(kinds, 1), LENGTH))


def travel_in_pool(seed: int) -> Journey:
    """Run the random journey of a seed on unequal machines."""
    random = Random(seed)
    if seed < layouts.FIRST_SEED:
        pool = draw_pool(seed, random)
        kinds = pool_steps.STEPS
    else:
        pool = layouts.draw_sites(seed, random) if seed % _ONE_SITE_EVERY else draw_pool(seed, random)
        kinds = pool_steps.STEPS_WITH_SITES
    return _run(pool, lambda model: _draw_steps(random, model, dict.fromkeys(kinds, 1), POOL_LENGTH))


def travel_with_faults(seed: int) -> Journey:
    """Run the random journey of a seed with ordinary applications, and with faults that last."""
    random = Random(seed)
    pool = layouts.draw_ordinary(seed, random)
    return _run(pool, lambda model: _draw_steps(random, model, pool_steps.ORDINARY_STEPS, ORDINARY_LENGTH))


def replay(setting: Setting | Pool, steps: Sequence[Step]) -> Journey:
    """Take the given steps, except those that make no sense when their turn comes."""
    return _run(setting, lambda model: (step for step in steps if step.weight(model)))


def shorten(journey: Journey) -> Journey:
    """Leave out steps, and then their options, for as long as the same rule is broken."""

    def attempt(steps: list[Step]) -> None:
        nonlocal journey
        shorter = replay(journey.setting, steps)
        if shorter.violation is not None and shorter.violation.rule is journey.violation.rule:
            journey = shorter

    for size in (8, 4, 2, 1):
        for start in range(len(journey.steps) - 1 - size, -1, -size):
            attempt(journey.steps[:start] + journey.steps[start + size :])
    for index, step in enumerate(journey.steps):
        for option in fields(step):
            steps = list(journey.steps)
            if index < len(steps) and getattr(steps[index], option.name, option.default) != option.default:
                steps[index] = replace(steps[index], **{option.name: option.default})
                attempt(steps)
    return journey


def _draw_steps(
    random: Random, model: Model | PoolModel, shares: Mapping[type[Step], float], length: int
) -> Iterator[Step]:
    kinds = list(shares)
    # Each user has habits, so that some journeys repeat a few kinds of steps often.
    habits = {kind: random.choice([0.5, 1, 1, 2]) * shares[kind] for kind in kinds}
    for _ in range(length):
        (kind,) = random.choices(kinds, [kind.weight(model) * habits[kind] for kind in kinds])
        step = kind.draw(random, model)
        if kind.REQUESTS and random.random() < _FAULT_SHARE:
            request = random.randint(1, kind.REQUESTS)
            power_cut = PowerCut(request, random.randrange(3), random.choice([2, 20]))
            step = replace(step, fault=random.choice([CtrlC(request), power_cut]))
        yield step


def _run(setting: Setting | Pool, steps_for: Callable[[Model | PoolModel], Iterable[Step]]) -> Journey:
    taken = []
    violation = None
    person, take = _KINDS[type(setting)]
    with tempfile.TemporaryDirectory() as folder, person(Path(folder), setting) as user:
        try:
            user.set_up()
            build_indexes(user.site.fleet)
            for step in steps_for(user.model):
                taken.append(step)
                take(user, step)
            user.finish()
            differences = lasting_differences(user.site.fleet, with_mirrors=False)
            require(not differences, Rule.INDEXES, "\n".join(differences))
        except Violation as error:
            violation = error.with_traceback(None)
        except Exception:
            violation = Violation(Rule.CRASH, traceback.format_exc(-6))
    return Journey(setting, taken, user.transcript, user.counts, violation)


def _take(user: User, step: Step) -> None:
    """Take a step, check the rules, and write new data."""
    model = user.model
    user.fault = step.fault
    user.guarded = model.live
    user.stays_closed = model.is_in_maintenance
    user.has_disturbed = False
    user.step_began = user.site.world.now
    starts = user.site.containers.starts[NEIGHBOUR]
    update_waits = model.failure is not None and "update" in model.schedules
    known = set(model.backups)
    step.take(user)
    if update_waits and model.failure is None:
        # The update runs as soon as the window has closed, so its own backup is of the new state.
        for name in model.backups.keys() - known:
            if not any(name in output for _, output in user.transcript):
                model.backups[name] = model.moment()
                model.undo = ()
    user.counts["steps"] += 1
    containers = user.site.containers
    require(user.has_disturbed or containers.starts[NEIGHBOUR] == starts, Rule.NEIGHBOUR, f"{NEIGHBOUR} was restarted")
    rules.check_all(user.site, model)
    if model.failure is not None:
        user.note_problem()
    rules.check_alarms(user.pager)
    model.replicated = user.replicated_mounts()
    if model.is_running and model.failure is None:
        written = containers.write(APP, f"after step {user.counts['steps']}")
        require(written.keys() == model.data.keys(), Rule.DATA, f"only {sorted(written)} can be written")
        model.data = written


#: Who travels in each kind of setting, and the function that takes and judges a step.
_KINDS = {Setting: (User, _take), Pool: (Admin, Admin.take)}
