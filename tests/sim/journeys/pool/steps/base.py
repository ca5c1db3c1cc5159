"""Steps that have a machine or an application as their subject."""

from __future__ import annotations

from random import Random
from typing import ClassVar, Self

from ...steps import Step
from ..admin import Admin
from ..model import SHOP, PoolModel
from ..projects import SERVICES, services_of


class PoolStep(Step[PoolModel, Admin], frozen=True):
    """A step that declares how its options are drawn."""

    REQUESTS = 0
    WEIGHT: ClassVar[float] = 1
    #: the values of each option, of which one is drawn
    CHOICES: ClassVar[dict[str, tuple[object, ...]]] = {}
    #: what it is called, if it is planned work that must keep services up and with their data
    WORK: ClassVar[str] = ""
    #: whether it is also taken while a fault lasts
    MEETS_FAULTS: ClassVar[bool] = False

    @classmethod
    def applies(cls, model: PoolModel) -> bool:
        return True

    @classmethod
    def choices(cls, model: PoolModel) -> dict[str, tuple[object, ...]]:
        return cls.CHOICES

    @classmethod
    def weight(cls, model: PoolModel) -> float:
        return cls.WEIGHT * (cls.applies(model) and (cls.MEETS_FAULTS or not model.faults))

    @classmethod
    def draw(cls, random: Random, model: PoolModel) -> Self:
        return cls(**{option: random.choice(values) for option, values in cls.choices(model).items()})

    def concerns(self, user: Admin) -> set[str]:
        """Return the machines and applications whose containers the step may restart."""
        return set()


class MachineStep(PoolStep, frozen=True):
    """Names its machine by what that runs, so that it keeps its meaning in a shortened journey."""

    target: str = "db"

    @classmethod
    def choices(cls, model: PoolModel) -> dict[str, tuple[object, ...]]:
        services = [
            service for application in model.pool.applications for service in services_of(model.pool, application)
        ]
        hungry = ["index"] * 4 * services.count("index")  # Its machine is the hardest to replace.
        return {"target": (*services, *services, *hungry, "leader", "last"), **cls.CHOICES}

    def concerns(self, user: Admin) -> set[str]:
        return {user.machine_of(self.target)}


class ApplicationStep(PoolStep, frozen=True):
    """Concerns one of the pool's applications."""

    #: the applications for which it makes sense
    APPLICATIONS: ClassVar[tuple[str, ...]] = tuple(SERVICES)

    application: str = SHOP

    @classmethod
    def choices(cls, model: PoolModel) -> dict[str, tuple[object, ...]]:
        names = tuple(name for name in model.pool.applications if name in cls.APPLICATIONS)
        return {"application": names, **cls.CHOICES}

    def concerns(self, user: Admin) -> set[str]:
        return {self.application}


class FleetStep(PoolStep, frozen=True):
    """Concerns all machines."""

    def concerns(self, user: Admin) -> set[str]:
        return set(user.model.servers)
