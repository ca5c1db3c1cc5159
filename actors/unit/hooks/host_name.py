"""The hook that gives each container of an instance the same host name."""

from __future__ import annotations

from dataclasses import replace

from argosy_core.rules.apps.data import host_names
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.container.host_names import HostName, generate
from argosy_core.rules.records.sides import side_of
from argosy_core.rules.unitfile.spec import UnitSpec
from kernel.ports.replicated import Stored

from .hook import Hook


class HostNameHook(Hook):
    """Tells the runner which name the cluster has for the instance, and where its data may have another."""

    def applies_to(self, spec: UnitSpec) -> bool:
        return host_names.keeps_name(spec)

    def complete(self, spec: UnitSpec, run: ContainerRun) -> ContainerRun:
        return replace(run, host_name=self._wanted(spec)) if self.applies_to(spec) else run

    def resume(self, spec: UnitSpec) -> None:
        """Keep the name of an adopted container, which an earlier version of Argosy may have left to Docker."""
        self.context.workload.handle.keep_host_name(self._wanted(spec))

    def _wanted(self, spec: UnitSpec) -> HostName:
        notes = self.context.workload.notes
        port = self.context.ports.replicated
        folders = {volume: port.path(Stored(name)) for volume, name in notes.mounts} if port is not None else {}
        recorded = generate(self.context.unit) if side_of(self.context.unit) else notes.host_name
        return host_names.wanted_by(spec, self.context.here.id, recorded, folders)
