"""A registry, and the images of each machine's engine, in the simulator: pulls take time, and can be refused."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from argosy_core.rules.container.arguments import ImageSource
from argosy_core.rules.images import names
from argosy_core.rules.unitfile.container import pods
from argosy_core.rules.workloads import Pulling
from kernel.sim import SimMachine

#: The answer of a registry with status 429.
RATE_LIMITED = "toomanyrequests: pull rate limit reached"
_UNKNOWN = "manifest unknown"
IMAGE_BYTES = 500 * 1024**2
#: Virtual seconds until a registry or an engine answers, and the number of steps in which a download advances.
_ANSWER_S = 0.05
_STEPS = 4


@dataclass
class SimRegistry:
    """Has every image, except those with the tag ``missing``."""

    #: the virtual seconds that a download takes
    pull_s: float = 40.0
    #: its answer to every pull; empty while it serves them
    refusal: str = ""
    #: the same for single machines, by name
    refusals: dict[str, str] = field(default_factory=dict)
    #: the machine and the image of each attempt to pull
    requests: list[tuple[str, str]] = field(default_factory=list)

    def answer(self, machine: str, image: str) -> str:
        """Return why a machine cannot pull an image, or an empty string. Pushed images come from the cluster."""
        if names.is_reserved(image):
            return ""
        self.requests.append((machine, image))
        if names.split(image)[1] == "missing":
            return _UNKNOWN
        return self.refusals.get(machine, self.refusal)


class SimImageStore:
    """The images in one machine's engine. They outlast a loss of power."""

    def __init__(self, machine: SimMachine, registry: SimRegistry) -> None:
        self.machine = machine
        self.registry = registry
        #: the canonical names of the images, oldest first
        self.names: list[str] = []
        #: until when a download is making progress
        self.busy_until = 0.0

    def has(self, image: str) -> bool:
        """Return whether the engine has an image."""
        return image == pods.IMAGE or names.in_engine(image) in self.names

    def add(self, image: str) -> None:
        """Put an image into the engine."""
        if not self.has(image):
            self.names.append(names.in_engine(image))


class SimPull:
    """One pull, with the attempts that ``Retry=`` allows. ``done`` gets the reason of a failure, or an empty string."""

    def __init__(
        self,
        store: SimImageStore,
        source: ImageSource,
        report: Callable[[Pulling], object],
        done: Callable[[str], None],
    ) -> None:
        self._store = store
        self._source = source
        self._report = report
        self._done = done
        self._timer = store.machine.later(_ANSWER_S, lambda: self._attempt(0))

    def cancel(self) -> None:
        """End the pull without an answer."""
        self._timer.cancel()

    def _attempt(self, failures: int) -> None:
        store = self._store
        source = self._source
        if store.has(source.image):
            self._done("")
            return
        if source.pull == "never":
            self._done(f"image {source.image} is not on this machine, and Pull=never forbids pulling it")
            return
        refusal = store.registry.answer(store.machine.name, source.image)
        if not refusal:
            self._download(0)
        elif refusal == _UNKNOWN or failures >= source.retries:
            self._done(f"image {source.image} could not be pulled: {refusal}")
        else:
            self._report(Pulling(source.image, refusal=refusal))
            self._timer = store.machine.later(source.retry_delay * 2**failures, lambda: self._attempt(failures + 1))

    def _download(self, step: int) -> None:
        store = self._store
        image = self._source.image
        if step == _STEPS or store.has(image):
            store.add(image)
            store.add(self._source.tag or image)
            self._done("")
            return
        step_s = store.registry.pull_s / _STEPS
        store.busy_until = store.machine.world.now + 2 * step_s
        self._report(Pulling(image, IMAGE_BYTES * step // _STEPS, IMAGE_BYTES))
        self._timer = store.machine.later(step_s, lambda: self._download(step + 1))
