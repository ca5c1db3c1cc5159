"""``post_start`` and ``pre_stop``: commands inside a service's container."""

from __future__ import annotations

import json

import msgspec

from ..unitfile.container.section import ContainerHook
from .context import Context, Unit
from .process import Hider


def translate(context: Context, unit: Unit, hider: Hider, is_awaited: bool) -> None:
    """Add the hooks of a service.  ``is_awaited``: another service waits for its health."""
    service = unit.service
    text = unit.text
    for origin, key, hooks in (
        ("post_start", "PostStart", service.post_start),
        ("pre_stop", "PreStop", service.pre_stop),
    ):
        if hooks and not context.requires("0.6.0", unit, origin):
            continue
        lines: list[str] = []
        for hook in hooks:
            variables = {name: value for name, value in hook.environment.items() if value is not None}
            environment = {name: hider.hook_variable(origin, name, value) for name, value in variables.items()}
            command = tuple(hider.command(origin, hook.command))
            translated = ContainerHook(command, hook.user, hook.working_dir, environment, hook.privileged)
            line = json.dumps(msgspec.to_builtins(translated))
            while line in lines:  # a file has each line only once, but a hook may be repeated
                line = "{ " + line[1:]
            lines.append(line)
            if hook.privileged:
                text.warn(origin, "a privileged hook is root on its machine, so only administrators can deploy it")
        text.add(origin, key, *lines)
    if service.post_start:
        when = "after the first successful health check" if is_awaited else "after each start"
        text.note("post_start", f"it runs {when}, also in a restart or failover; if it fails, the start fails")
