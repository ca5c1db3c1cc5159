"""What may happen next to a fleet. Each step checks what is promised while it lasts."""

from ...steps import Step
from .applications import DisableIngress, HangJob, Release, Rest, Sicken
from .losses import ColdStart, CutLink, Lose, LoseQuorum
from .machines import Add, DisableStorage, Drain, Harden, Label, Rebalance, Reboot, Retire, SetVoters, Undrain
from .secrets import DeleteSecret, RotateSecret

STEPS: tuple[type[Step], ...] = (
    *(DisableIngress, HangJob, Release, Rest, Sicken),
    *(ColdStart, CutLink, Lose, LoseQuorum),
    *(Add, DisableStorage, Drain, Harden, Label, Rebalance, Reboot, Retire, SetVoters, Undrain),
    *(DeleteSecret, RotateSecret),
)
