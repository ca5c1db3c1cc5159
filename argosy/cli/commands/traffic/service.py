"""Commands about services."""

from __future__ import annotations

import click

from ...output.show import Answer, Table
from ...session import ClientSession
from ...usage.help import Group
from ..options import lists, pass_session
from . import paged_lists

#: Instances that a row of the table names; --json has all.
SHOWN_MAX = 4


@click.group(cls=Group)
def service() -> None:
    """Show the services that units can reach by DNS name.

    A service consists of the units with the same Service=, by default those with the same name before the @.
    """


@service.command("list")
@lists
@pass_session
def service_list(session: ClientSession) -> Answer:
    """List services, their virtual addresses, and their instances."""
    services = paged_lists.services(session)
    rows = []
    for found in services:
        endpoints = sorted(found["endpoints"], key=lambda endpoint: endpoint["healthy"])
        shown = [f"{one['unit']}={one['address'] if one['healthy'] else one['state']}" for one in endpoints[:SHOWN_MAX]]
        more = [f"+{len(endpoints) - SHOWN_MAX}"] if len(endpoints) > SHOWN_MAX else []
        healthy = f"{sum(endpoint['healthy'] for endpoint in endpoints)}/{len(endpoints)}"
        rows.append({**found, "healthy": healthy, "instances": ",".join(shown + more)})
    columns = [(key.upper(), key) for key in ("service", "address", "healthy", "instances")]
    return Answer(services, Table(rows, columns))
