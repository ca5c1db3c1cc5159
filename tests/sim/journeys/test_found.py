"""Journeys that have found a fault, each shortened to the steps that it needs."""

from __future__ import annotations

import pytest

from .journey import replay
from .project import HOST, ROWS, TEARS
from .site import Setting
from .steps import (
    Apply,
    BackUp,
    Convert,
    CrashLoop,
    Deploy,
    FollowAdvice,
    LendHost,
    Night,
    Preview,
    Reboot,
    Rebuild,
    Remove,
    RenameProject,
    Restore,
    RollBack,
    Stop,
    Undo,
    Update,
)
from .user import PowerCut
from .visitors import OFFICES

LOCAL = Setting(2)
REPLICATED = Setting(1, has_storage=True)
FIRST = Deploy(adopts=True)
BAD = Deploy(flaw=TEARS, maintenance=True, backup=True)

FOUND = {
    "the advised restore works after a removal": (LOCAL, [FIRST, BackUp(), BAD, Remove(), Deploy(), FollowAdvice()]),
    "a marked backup of restored data keeps the window beyond a removal": (
        LOCAL,
        [FIRST, BackUp(), BAD, Undo(), BackUp(), Restore(), Remove(), Deploy(), FollowAdvice()],
    ),
    "an export with a suspended route applies": (LOCAL, [Deploy(route=HOST), Remove(), LendHost(), Deploy(), Apply()]),
    "a preview of an application with a suspended route is deployed": (
        LOCAL,
        [Deploy(route=HOST, adopts=True), Remove(), Deploy(renames=True), Preview()],
    ),
    "a preview can drop a stored route whose service a restore has taken away": (
        LOCAL,
        [Deploy(route=HOST, adopts=True), BackUp(), Deploy(renames=True), Restore(), Preview()],
    ),
    "a rebuild ends although the previews name a service that was renamed": (
        LOCAL,
        [FIRST, Preview(), Deploy(renames=True), BackUp(), Rebuild()],
    ),
    "localizing a volume keeps the way back": (REPLICATED, [FIRST, BAD, Convert(target=ROWS), FollowAdvice()]),
    "localizing a volume keeps the way back from the restore of a marked backup": (
        REPLICATED,
        [FIRST, Deploy(flaw=TEARS, maintenance=True), BackUp(), FollowAdvice(), Restore(), Convert(), FollowAdvice()],
    ),
    "converting a path keeps the way back to a snapshot": (REPLICATED, [Deploy(), BAD, Convert(), FollowAdvice()]),
    "converting a path keeps the way back to a backup": (LOCAL, [Deploy(), BackUp(), BAD, Convert(), FollowAdvice()]),
    "the backup before a second failure in one window is kept": (
        LOCAL,
        [FIRST, BackUp(), BAD, Undo(), BAD, BackUp(), BackUp(), FollowAdvice()],
    ),
    "an abandoned directory is still known after a reboot and a week": (
        LOCAL,
        [FIRST, Reboot(), Night(days=8), Remove(), RenameProject()],
    ),
    "a crash loop is notified when a conversion's excuse has ended": (REPLICATED, [Deploy(), Convert(), CrashLoop()]),
    "doctor does not repeat what it has seen while a machine was silent": (
        Setting(1799071335, machines=3, has_storage=True, has_awkward_files=True),
        [
            FIRST,
            Deploy(route="www.test", allow=OFFICES[0]),
            RollBack(),
            Deploy(fault=PowerCut(request=9, machine=1, seconds=2)),
        ],
    ),
    "a stopped application's update raises no alarm": (LOCAL, [FIRST, BackUp(), Update(nightly=True), Stop(), Night()]),
}


@pytest.mark.parametrize(("setting", "steps"), FOUND.values(), ids=FOUND)
def test_a_fault_stays_fixed(setting, steps):
    journey = replay(setting, steps)
    assert journey.violation is None, journey.report(with_output=True)
    assert journey.steps == steps, "a step no longer applies"
