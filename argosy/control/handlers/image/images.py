"""The command with which a rollout has a machine pull a unit's new image in advance."""

from __future__ import annotations

from dataclasses import replace

from actors.agent.errors import NotAllowed
from actors.operator.verbs.deploy import FetchArguments
from actors.unit.messages import ReadSecrets, ReadSpecifiers
from argosy_core.rules.container.arguments import image_source
from argosy_core.rules.unitfile import parser, secrets
from kernel.defects import report_if_defect
from kernel.errors import StillPulling, code_of
from kernel.mailbox import Promise

from ...call import Call


async def fetch_image(call: Call, args: FetchArguments) -> str:
    """Fetch the image of a unit's new file to this machine; returns why it cannot be had, or nothing."""
    ports = call.host.ports
    machine = call.actor.system.find("machine")
    here = await call.ask(machine, ReadSpecifiers())
    spec = parser.load_shared(args.unit, args.content, here)
    container = spec.container
    engine = ports.containers
    if container is None or engine is None or "Image" in container.late_keys:
        return ""
    login = secrets.login_of(secrets.registry_of(container.image))
    # an agent may read only the logins that it needs
    needed = (login,) if args.has_login and container.pull != "never" else ()
    try:
        kept = await call.ask(machine, ReadSecrets(needed))
        refusal = None
    except Exception as error:
        report_if_defect(error)
        if code_of(error) != NotAllowed.code:
            raise
        # the unit is not placed here yet; its image may be public
        kept = {}
        refusal = error
    source = image_source(container, kept)
    if args.digest:
        source = replace(source, image=f"{source.image}@{args.digest}", tag=source.image)
    outcome = Promise()

    def report_progress() -> None:
        if engine.is_pulling():
            outcome.fail(StillPulling(f"the image of {args.unit} is still being pulled"))

    if args.within > 0:
        call.actor.after(args.within, report_progress)
    engine.fetch(args.unit, source, call.actor.in_turn(outcome.reply))
    why: str = await outcome
    if why and refusal is not None:
        if spec.is_job:  # a scheduled one is placed only when its time comes, and pulls with the login then
            return ""
        raise refusal
    return why
