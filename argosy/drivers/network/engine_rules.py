"""Notices that Docker's own firewall rules are gone, as after a restart of nftables.service.  It blocks."""

from __future__ import annotations

from pathlib import Path

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.problem_codes import ProblemCode

from .firewall import table_names
from .programs import find_program, run_program

LOST = (
    f"{ProblemCode.ENGINE_RULES_LOST}: Docker's firewall rules were flushed, as by a restart of nftables; "
    "containers cannot publish ports until Docker is restarted"
)
UNSUPPORTED = (
    f"{ProblemCode.ENGINE_FIREWALL_UNSUPPORTED}: Docker's nftables back end ignores the "
    "rules that admit other machines' containers; "
    "remove firewall-backend from /etc/docker/daemon.json"
)
#: The table of that back end.
_NATIVE_TABLE = "docker-bridges"
_PID_FILE = Path("/run/docker.pid")


class EngineRules:
    """An engine may be told to make no rules, so they count as lost only if the same run of it has had them.

    The file ``mark`` names that run for the next host process.
    """

    def __init__(self, mark: Path, pid_file: Path = _PID_FILE) -> None:
        self._mark = mark
        self._pid_file = pid_file

    def problem(self, has_peers: bool) -> str:
        """The machine's problem; empty if none is known.  Call it only while the engine answers."""
        try:
            run = str(self._pid_file.stat().st_mtime_ns)
            has_had_rules = self._mark.exists() and self._mark.read_text() == run
            has_chain = _has_chain()
            if not has_chain and _NATIVE_TABLE not in table_names():
                return LOST if has_had_rules else ""
            if not has_had_rules:
                self._mark.write_text(run)
        except OSError, NetworkError:
            return ""
        return UNSUPPORTED if has_peers and not has_chain else ""


def _has_chain() -> bool:
    command = ["iptables", "--wait", "10", "-t", "nat", "-S"]
    return bool(find_program("iptables")) and "-N DOCKER" in run_program(command).splitlines()
