"""Says that a context file has expired or will soon, and how to replace it."""

from __future__ import annotations

import time
from datetime import datetime

from argosy_core.rules.troubles import advice
from transport import ca
from transport.context import Context
from transport.local import MACHINE_SOCKET
from transport.tls import IdentityError


def why_unusable(context: Context) -> str:
    """Return why hosts refuse a context's certificate at this time, with the remedy; nothing if it is valid."""
    if context.identity is None:
        return ""
    try:
        validity = ca.validity(context.identity.certificate)
    except IdentityError:
        return ""
    now = ca.utc_now()
    if now >= validity.end:
        return f"the context file {context.path} expired on {_shown(validity.end)}. {remedy(context)}"
    if now < validity.start:
        return (
            f"the context file {context.path} is not valid before {_shown(validity.start)}, and this computer's clock "
            f"says {_shown(now)}; correct the clock, or replace the file. {remedy(context)}"
        )
    return ""


def warning(context: Context, ends: float) -> str:
    """Return a warning if the caller's role expires soon.  A short grant gets it only in the last fifth of its time."""
    if context.identity is None:
        return ""
    issued = ca.validity(context.identity.certificate).start + ca.BACKDATED
    if not advice.ends_soon(issued.timestamp(), ends, time.time()):
        return ""
    return (
        f"warning: the access in {context.path} expires on {_shown(datetime.fromtimestamp(ends, issued.tzinfo))}; an "
        f"administrator can extend it, and get a new file, with '{advice.grant_command(_name_in(context))}'"
    )


def remedy(context: Context) -> str:
    """Return how to get a new file without a valid one."""
    command = advice.grant_command(_name_in(context), f"--endpoint=unix://{MACHINE_SOCKET}")
    # A file from a voter lacks the addresses and tunnels by which this computer reaches the machines.
    part = "ca, certificate and key in the old one" if context.ssh or context.reached_at else "old one"
    return f"As root on a voter, run '{command}', and use the new file to replace the {part}"


def _name_in(context: Context) -> str:
    assert context.identity is not None
    return ca.common_name(context.identity.certificate).partition(".")[0]


def _shown(moment: datetime) -> str:
    return f"{moment:%Y-%m-%d %H:%M} UTC"
