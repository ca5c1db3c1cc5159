"""Gives replicas to a service that was deployed without any.  Pure.

The service stays as it is, and counts as the first.  The others are instances of an extra template with the same name,
so they share its host names and routes.  The next release destroys that template.
"""

from __future__ import annotations

import re
from collections.abc import Iterable

from ..unitfile import dialect, parser
from ..unitfile.spec import UnitSpec
from ..volumes import databases, writes


def extra_templates(parts: Iterable[str]) -> list[str]:
    """The names that the extra templates of these parts would have."""
    single = (part for part in parts if part.endswith(".service") and "@" not in part)
    return [part.removesuffix(".service") + "@.service" for part in single]


def template_text(spec: UnitSpec, content: str) -> str:
    """The file of a service's extra template: each replica gets the image's volumes for itself.

    Replicas that write to the same storage stay on one machine, as under Compose: a path has other files elsewhere, and
    SQLite's locks need one kernel.
    """
    text = dialect.unmarked(content)
    for volume in spec.movable_volumes:
        text = re.sub(rf"(?<=[= ]){re.escape(volume)}(?=[:\s])", volume.replace("_1_", "_%i_", 1), text)
    is_placed = spec.machine_id or spec.machine_of or spec.conflicts or spec.is_global
    if not is_placed and set(writes.written(spec)).difference(spec.movable_volumes):
        text += f"\n\n[X-Fleet]\nMachineOf={spec.name.full}"
    text += "\n\n[X-Argosy]\nReachable=healthy\nSpread=machine\n"
    if spec.aliases:
        text += "[Install]\nAlias=\n"
    return dialect.marked(text, like=content)


def refusal(first: UnitSpec, second: UnitSpec, count: int, machines: int) -> str:
    """Why a service with these two instances cannot have ``count``; empty if it can."""
    if first.is_global:
        return "it is global, and runs once on each machine"
    if first.type == "oneshot":
        return "it is a job; 'argosy app run' runs it once more"
    if count < 2:
        return ""
    if both := writes.common(databases.written(first).values(), databases.written(second).values()):
        return f"a second server would corrupt the database in {both[0]}"
    ports = [str(number) for _, number in first.ports if number]
    if first.container is not None and second.container is not None:
        if first.container.pod and first.container.pod == second.container.pod:
            return "it shares its network with other services, so its replicas would compete for the same ports"
        if first.container.name and first.container.name == second.container.name:
            return f"only one container can have the name {first.container.name}"
        ports += [
            port.host for port in first.container.publish if port.host.isdigit() and port in second.container.publish
        ]
    is_tied = first.machine_id or first.name.full in second.machine_of or set(first.volumes) & set(second.volumes)
    if ports and count > (1 if is_tied else machines):
        return f"each replica needs a machine of its own for the port {ports[0]}; replace the port with a route"
    return ""


def instance_spec(part: str, content: str, number: int = 1) -> UnitSpec:
    """The spec of a unit, or of an instance if it is a template."""
    return parser.load_shared(part.replace("@.", f"@{number}."), content)
