"""The program of the services that back volumes up."""

from __future__ import annotations

from dataclasses import replace

from fleet.volumes.backup_jobs import PROGRAM
from fleet.workloads import Process

from .hook import Hook


class BackupHook(Hook):
    """Supplies the program of this host's installation, whose path differs between machines and versions."""

    def complete_process(self, process: Process) -> Process:
        backups = self.context.ports.backups
        if backups is None or process.argv[0] != PROGRAM:
            return process
        command, variables = backups.program()
        return replace(process, argv=[*command, *process.argv[1:]], environment=process.environment | variables)
