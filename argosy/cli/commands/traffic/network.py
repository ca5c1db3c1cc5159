"""Commands about the private network between containers."""

from __future__ import annotations

from collections import Counter
from typing import Any

import click

from actors.operator.verbs.traffic import network as network_verbs
from argosy_core.rules.network.check import Result, Step
from argosy_core.rules.network.ranges import restarts_after
from argosy_core.rules.network.records import UDP_PORT, Mode, NetworkConfig

from ...output.show import Answer, Columns, Table, cell
from ...session import FAILED, ClientSession
from ...usage.help import Group
from .. import complete
from ..options import answers, lists, no_block_option, pass_session

STATUS_COLUMNS: Columns = [
    ("MACHINE", "machine"),
    ("STATE", "state"),
    ("SUBNET", lambda row: ",".join([row["subnet"], *row.get("further_subnets", ())])),
    ("ADDRESS", "address"),
    ("DRIVER", "driver"),
    ("MTU", lambda row: row["mtu"] or None),
    ("DETAIL", "detail"),
]
CHECK_COLUMNS: Columns = [("STEP", "step"), ("OK", "ok"), ("FAILED", "failed"), ("SKIPPED", "skipped")]
#: Failed and skipped steps that are printed in full.
FINDINGS_SHOWN = 20


@click.group(cls=Group)
def network() -> None:
    """Manage the private network between containers."""


def _status(rows: list[dict[str, Any]], status: int = 0, warning: str = "") -> Answer:
    if not rows:
        return Answer(rows, "The cluster has no private network; 'argosy network enable' adds it.")
    first = rows[0]
    port = "" if first["mode"] == Mode.ROUTES else f" on UDP port {first['port']}"
    summary = f"{first['mode']}{port}; containers {first['container_range']}, services {first['service_range']}"
    hint = "'argosy network check' tests the paths between the machines"
    return Answer(
        rows, summary, Table(rows, STATUS_COLUMNS), warnings=filter(None, [warning]), hint=hint, status=status
    )


def _ranges(rows: list[dict[str, Any]]) -> NetworkConfig:
    return NetworkConfig(Mode(rows[0]["mode"]), rows[0]["container_range"], rows[0]["service_range"])


@network.command("enable")
@click.option(
    "--mode",
    type=click.Choice([mode.value for mode in Mode]),
    help="How traffic is carried between machines; only wireguard, the default, encrypts it.",
)
@click.option(
    "--container-range",
    metavar="CIDR",
    help="The address range for containers, of which each machine gets a /24; default: a free /11, or a /16.",
)
@click.option(
    "--service-range", metavar="CIDR", help="The address range for the virtual IPs of services; default: a free /16."
)
@click.option("--port", type=int, help=f"The UDP port of WireGuard or VXLAN; default: {UDP_PORT}.")
@click.option("--mtu", type=int, help="Lower the MTU between machines; 0, the default, detects it automatically.")
@no_block_option
@answers
@pass_session
def network_enable(
    session: ClientSession,
    /,
    mode: str | None,
    container_range: str | None,
    service_range: str | None,
    port: int | None,
    mtu: int | None,
    no_block: bool,
) -> Answer:
    """Enable the private network, or change its settings.

    Omitted settings keep their values. Nothing changes unless every running machine meets the requirements. No unit is
    restarted. A range can be widened while containers run. If you replace the container range, restart the units
    yourself, because the address of their DNS resolver changes.
    """
    command = network_verbs.ENABLE(
        mode=Mode(mode) if mode else None,
        container_range=container_range,
        service_range=service_range,
        port=port,
        mtu=mtu,
        within=session.timeout,
        no_block=no_block,
    )
    before = session.call(network_verbs.STATUS()) if container_range or service_range else []
    rows = session.call(command, session.timeout + 5)
    warning = restarts_after(_ranges(before), _ranges(rows)) if before else ""
    return _status(rows, FAILED if not no_block and any(row["state"] == "failed" for row in rows) else 0, warning)


@network.command("status")
@lists
@pass_session
def network_status(session: ClientSession) -> Answer:
    """Show the settings, and each machine's subnet and state."""
    return _status(session.call(network_verbs.STATUS()))


@network.command("check")
@click.argument("machines", nargs=-1, metavar="[MACHINE]...", shell_complete=complete.machines)
@answers
@pass_session
def network_check(session: ClientSession, machines: tuple[str, ...]) -> Answer:
    """Test handshakes, firewall rules, MTU and DNS between machines.

    The command reports each failed step, and exits with 1 if there is one. In a large cluster it tests a sample of the
    machines, unless you name them.
    """
    rows = session.call(network_verbs.CHECK(machines=machines))
    counts = Counter((row["step"], row["result"]) for row in rows if row["machine"])
    steps = [
        {"step": step.value} | {result.value: counts[step, result] for result in Result}
        for step in Step
        if any(counts[step, result] for result in Result)
    ]
    failed = [row for row in rows if row["result"] == Result.FAILED]
    notable = failed + [row for row in rows if row["result"] == Result.SKIPPED]
    lines = [_finding(row) for row in notable[:FINDINGS_SHOWN]]
    if len(notable) > FINDINGS_SHOWN:
        lines.append(f"{len(notable) - FINDINGS_SHOWN} more; --json has all")
    return Answer(rows, Table(steps, CHECK_COLUMNS), *lines, status=FAILED if failed else 0)


def _finding(row: dict[str, str]) -> str:
    if not row["machine"]:
        return cell(row["detail"])
    where = f"from {row['machine']} to {row['peer']}" if row["peer"] else f"on {row['machine']}"
    return cell(f"{row['step']} {row['result']} {where}: {row['detail']}")
