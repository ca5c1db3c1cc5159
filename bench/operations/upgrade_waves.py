"""The number of waves in which ``cluster upgrade --parallel`` takes a busy fleet. No host runs."""

from __future__ import annotations

from argosy.cli.provision.waves import Agent, Wave
from argosy_core.rules.unitfile import parser

from ..lab import Lab
from ..table import Row

AGENTS = 100
SERVICES = 30
REPLICAS = 99
WAVES_MAX = 12


def count_waves(max_unavailable: str) -> int:
    """Count the waves if each service leaves out another agent, and the reboot lock has a slot for every agent."""
    text = f"[Service]\nExecStart=/bin/serve\n[X-Argosy]\nMaxUnavailable={max_unavailable}\n"
    dispensable = parser.load("web@1.service", text)[0].unavailable_of(REPLICAS)
    waiting = [
        Agent("default", tuple(f"web{service}@{agent}.service" for service in range(SERVICES) if service != agent))
        for agent in range(AGENTS)
    ]
    count = 0
    while waiting:
        wave = Wave({"default": AGENTS}, lambda _: dispensable)
        objections = [wave.add(agent) for agent in waiting]
        waiting = [agent for agent, objection in zip(waiting, objections, strict=True) if objection]
        count += 1
    return count


def waves(_: Lab) -> list[Row]:
    """Compare a tenth with the default."""
    tenth = count_waves("10%")
    default = count_waves("1")
    return [
        Row(
            f"waves for upgrading {AGENTS} agents with {SERVICES} services of {REPLICAS} replicas, at 10 %",
            f"{tenth}; {default} with the default of 1",
            goal=f"<= {WAVES_MAX}",
            met=tenth <= WAVES_MAX,
            data={"waves": tenth, "default": default},
        )
    ]
