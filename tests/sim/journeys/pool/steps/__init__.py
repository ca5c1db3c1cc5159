"""What may happen next to a fleet. Each step checks what is promised while it lasts."""

from ...steps import Step
from .applications import DisableIngress, FailRelease, HangJob, Release, Rest, Sicken
from .faults import BreakLink, FillDisk, RefusePulls, SpoilDependency
from .losses import ColdStart, CutLink, Lose, LoseLeaders, LoseQuorum
from .machines import (
    Add,
    DisableStorage,
    Drain,
    Harden,
    Label,
    Rebalance,
    Reboot,
    Retire,
    RetireDuringJob,
    SetVoters,
    Undrain,
)
from .secrets import DeleteSecret, RotateSecret
from .sites import BreakPath, LoseSite, SpreadOut
from .updates import Update, UpdateAwkwardly

STEPS: tuple[type[Step], ...] = (
    *(DisableIngress, HangJob, Release, Rest, Sicken),
    *(ColdStart, CutLink, Lose, LoseQuorum),
    *(Add, DisableStorage, Drain, Harden, Label, Rebalance, Reboot, Retire, SetVoters, Undrain),
    *(DeleteSecret, RotateSecret),
)
#: The steps of the seeds that draw several sites.
STEPS_WITH_SITES = (*STEPS, BreakPath, LoseSite, SpreadOut, Update)
#: The steps of journeys with ordinary applications, and by how much each is more likely than elsewhere.
ORDINARY_STEPS: dict[type[Step], float] = {
    **dict.fromkeys((BreakLink, FillDisk, RefusePulls, SpoilDependency), 1),
    **dict.fromkeys((Release, FailRelease, Drain, Rebalance, Retire, RetireDuringJob, Update, UpdateAwkwardly), 1),
    Add: 0.5,
    Reboot: 0.7,
    Undrain: 0.4,
    Lose: 0.35,
    LoseLeaders: 1,
}
