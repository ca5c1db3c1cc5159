"""The hook that lets a Compose service keep its container from one run to the next."""

from __future__ import annotations

from dataclasses import replace

from argosy_core.rules.container import kept
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.unitfile.spec import UnitSpec

from .hook import Hook


class KeptContainerHook(Hook):
    """Asks the runner to keep the container, and tells it what only the supervisor knows about the next run."""

    def applies_to(self, spec: UnitSpec) -> bool:
        return kept.is_kept(spec)

    def complete(self, spec: UnitSpec, run: ContainerRun) -> ContainerRun:
        if not self.applies_to(spec):
            return run
        context = self.context
        return replace(run, keeping=kept.keeping(spec, context.secrets.for_container, context.workload.notes.runs))

    def resume(self, spec: UnitSpec) -> None:
        """Keep an adopted container too, which an earlier version of Argosy may have started."""
        self.context.workload.handle.keep_container()
