"""The command with which a rollout has a machine pull a unit's new image in advance."""

from __future__ import annotations

from fleet.container.arguments import image_source
from fleet.unitfile import parser, secrets

from ...unit.messages import ReadSecrets, ReadSpecifiers
from ..call import Call
from ..verbs.deploy import FetchArguments


async def fetch_image(call: Call, args: FetchArguments) -> str:
    """Fetch the image of a unit's new file to this machine; returns why it cannot be had, or nothing."""
    ports, machine = call.host.ports, call.actor.system.find("machine")
    here = await call.ask(machine, ReadSpecifiers())
    container, engine = parser.load(args.unit, args.content, here)[0].container, ports.containers
    if container is None or engine is None or "Image" in container.late_keys:
        return ""
    login = secrets.login_of(secrets.registry_of(container.image))
    # an agent may read only the logins that it needs
    needed = (login,) if args.has_login and container.pull != "never" else ()
    kept = await call.ask(machine, ReadSecrets(needed))
    source = image_source(container, kept)
    why: str = await call.actor.outcome(lambda done: engine.fetch(args.unit, source, lambda why: done(why, None)))
    return why
