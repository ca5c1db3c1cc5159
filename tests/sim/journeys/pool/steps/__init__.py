"""What may happen next to a fleet. Each step checks what is promised while it lasts."""

from ...steps import Step
from .applications import DisableIngress, HangJob, Release, Rest, Sicken
from .losses import ColdStart, CutLink, Lose, LoseQuorum
from .machines import Add, DisableStorage, Drain, Harden, Label, Rebalance, Reboot, Retire, SetVoters, Undrain
from .secrets import DeleteSecret, RotateSecret
from .sites import BreakPath, LoseSite, SpreadOut
from .updates import Update

STEPS: tuple[type[Step], ...] = (
    *(DisableIngress, HangJob, Release, Rest, Sicken),
    *(ColdStart, CutLink, Lose, LoseQuorum),
    *(Add, DisableStorage, Drain, Harden, Label, Rebalance, Reboot, Retire, SetVoters, Undrain),
    *(DeleteSecret, RotateSecret),
)
#: The steps of the seeds that draw several sites.
STEPS_WITH_SITES = (*STEPS, BreakPath, LoseSite, SpreadOut, Update)
