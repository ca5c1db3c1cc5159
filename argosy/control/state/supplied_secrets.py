"""Reads a credential that a command was given as the name of a secret, so that no client has to see it."""

from __future__ import annotations

import re

from actors.secret_keys import Decrypt
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.settings.model import SUPPLIED_NAME
from kernel.errors import BadRequest, Missing
from kernel.util.text import TextError, decode

from ..call import Call
from .secrets import KEYS_S, keys_actor


async def read_credential(call: Call, name: str) -> str | None:
    """Return the text of any secret without the space around it, or None if it does not exist."""
    item = await call.read(lambda store: store.live.get(key_of(SECRETS, name)))
    if item is None:
        return None
    values = await call.ask(keys_actor(call), Decrypt({name: item.value}), KEYS_S)
    try:
        return decode(values[name]).strip()
    except TextError:
        raise BadRequest(f"the secret {name} is not text") from None


async def read_supplied(call: Call, name: str) -> str:
    """Return the text of a secret that an administrator has set."""
    if not re.match(SUPPLIED_NAME, name):
        raise BadRequest("expected the name of a secret, without a dot")
    if not (text := await read_credential(call, name)):
        raise Missing(f"the secret {name} is missing or blank; store it with 'argosy secret set {name}'")
    return text
