"""Commands that open sessions in the containers of applications; ``../unit/sessions.py`` carries their streams."""

from __future__ import annotations

from actors.operator.verbs.apps import service as verbs
from actors.operator.verbs.apps.service import (
    AttachArguments,
    CopyArguments,
    ExecArguments,
    ForwardArguments,
    OpenArguments,
)
from actors.unit.messages import Enter
from argosy_core.rules.sessions import Attach, Connect, Copy
from kernel.errors import BadRequest, Failed

from ...access import Forbidden
from ...app_rights import check_confined
from ...call import Call
from ..unit.sessions import checked_size


async def execute(call: Call, args: ExecArguments) -> str:
    """Run a command in a running container."""
    if not args.argv or any(variable.find("=") < 1 for variable in args.options.environment):
        raise BadRequest("expected a command, and variables like NAME=VALUE")
    if args.options.is_privileged and call.keeps_rights:
        raise Forbidden("only administrators can use --privileged, because it gives root access to the machine")
    if args.options.user:
        check_confined(call, args.unit, "choose the user in")
    return await _open(call, args.on, OpenArguments(args.unit, args.options, args.argv, args.size))


async def attach(call: Call, args: AttachArguments) -> str:
    """Start a one-off container that waits for its client."""
    return await _open(call, args.on, OpenArguments(args.unit, Attach(), size=args.size))


async def copy(call: Call, args: CopyArguments) -> str:
    """Read or write a container's files, which the engine does as root."""
    check_confined(call, args.unit, "copy files of")
    spec = call.fleet.stored_units().spec(args.unit)
    request = Copy(args.action, args.path, args.follows_link, spec is not None and bool(spec.one_off))
    return await _open(call, args.on, OpenArguments(args.unit, request))


async def forward(call: Call, args: ForwardArguments) -> str:
    """Connect to a port of a container."""
    spec = call.fleet.stored_units().spec(args.unit)
    inner = spec.container if spec is not None else None
    if call.keeps_rights and inner is not None and ("host" in inner.networks or inner.pod_may_use_host_network):
        raise Forbidden(f"only administrators can forward to {args.unit}, because it uses its machine's network")
    return await _open(call, args.on, OpenArguments(args.unit, Connect(args.port)))


async def _open(call: Call, machine: str, args: OpenArguments) -> str:
    if machine not in call.fleet.states_of(args.unit):
        raise Failed(f"{args.unit} has just left its machine; try again")
    return str(await call.on(machine, verbs.OPEN_HERE.of(args)))


async def open_here(call: Call, args: OpenArguments) -> str:
    """Open a session in a unit on this machine."""
    return str(await call.ask(call.supervisor(args.unit), Enter(args.argv, checked_size(args.size), args.request)))
