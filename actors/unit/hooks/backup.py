"""The hook that lets the units for volume and application backups find Argosy's backup program."""

from __future__ import annotations

from dataclasses import replace

from argosy_core.rules.apps.data_jobs import PROGRAM
from argosy_core.rules.volumes.usage import BACKUP_PROGRAM
from argosy_core.rules.workloads import Process

from .hook import Hook


class BackupHook(Hook):
    """Replaces the placeholder for the backup program in a command with the program of this host's installation.

    The unit file cannot name the real path, because that differs between machines and versions.
    """

    def complete_process(self, process: Process) -> Process:
        backups = self.context.ports.backups
        if backups is None or process.argv[0] not in (BACKUP_PROGRAM, PROGRAM):
            return process
        command, variables = backups.program() if process.argv[0] == BACKUP_PROGRAM else backups.app_program()
        return replace(process, argv=[*command, *process.argv[1:]], environment=process.environment | variables)
