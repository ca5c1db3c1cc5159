"""The metrics of a machine's and its units' usage; what was not seen has no sample."""

from __future__ import annotations

from collections.abc import Iterator

from argosy_core.rules.figures.port import Measurement
from argosy_core.rules.figures.values import MachineFigures
from metrics.sample import Sample


def usage_metrics(found: Measurement) -> Iterator[Sample]:
    """The samples of one measurement."""
    yield from _machine_metrics(found.machine)
    for unit, figures in found.units.items():
        if figures.memory_bytes is not None:
            yield Sample("argosy_unit_memory_bytes", figures.memory_bytes, (unit,))
        if figures.memory_limit_bytes is not None:
            yield Sample("argosy_unit_memory_limit_bytes", figures.memory_limit_bytes, (unit,))
    for unit, totals in found.totals.items():
        if totals.cpu_s is not None:
            yield Sample("argosy_unit_cpu_seconds", totals.cpu_s, (unit,))
        if totals.network_in_bytes is not None and totals.network_out_bytes is not None:
            yield Sample("argosy_unit_network_received_bytes", totals.network_in_bytes, (unit,))
            yield Sample("argosy_unit_network_sent_bytes", totals.network_out_bytes, (unit,))


def _machine_metrics(machine: MachineFigures) -> Iterator[Sample]:
    if machine.cpus is not None:
        yield Sample("argosy_machine_cpus", machine.cpus)
    if machine.cpu is not None:
        yield Sample("argosy_machine_cpus_busy", machine.cpu)
    if machine.load is not None:
        yield Sample("argosy_machine_load1", machine.load)
    if machine.memory_bytes is not None and machine.memory_total_bytes is not None:
        yield Sample("argosy_machine_memory_bytes", machine.memory_bytes)
        yield Sample("argosy_machine_memory_total_bytes", machine.memory_total_bytes)
    for disk in machine.disks:
        yield Sample("argosy_machine_disk_size_bytes", disk.size_bytes, (disk.path,))
        yield Sample("argosy_machine_disk_free_bytes", disk.free_bytes, (disk.path,))
        yield Sample("argosy_machine_disk_used_ratio", disk.used, (disk.path,))
