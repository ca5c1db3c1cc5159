"""Who may call which route."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from argosy.gateway.auth.named_keys import NamedKeys
from argosy.gateway.auth.unit_tokens import UnitTokens
from argosy.gateway.auth.users import Access
from argosy.gateway.http.caller import Caller
from argosy.gateway.policy import V3_RIGHTS, FleetAccess, Policy, Right
from argosy.gateway.v3.messages import BY_PATH
from argosy.gateway.v3.request import ALIASES, PATHS
from argosy_core.store import commands
from argosy_core.store.store import Store


def policy_of(has_fleet: bool, has_auth: bool) -> Policy:
    store = Store()
    store.apply(0, commands.auth_batch([commands.user_add("root", "none", ["root"]), commands.user_add("al", "none")]))
    if has_auth:
        store.apply(0, commands.auth(commands.auth_enable("secret", guest=False)))
    control: Any = None
    fleet = FleetAccess(control, (Path("/run/argosy.sock"),), frozenset()) if has_fleet else None
    access = Access(lambda: store, lambda work, then: None, lambda: 0.0)
    return Policy(fleet, access, UnitTokens(lambda: store), NamedKeys(lambda: store))


def test_every_v3_method_has_a_handler_and_a_right() -> None:
    assert BY_PATH.keys() == V3_RIGHTS.keys() == PATHS.keys() - ALIASES.keys()


@pytest.mark.parametrize(
    ("has_fleet", "has_auth", "who", "rights"),
    [
        (True, False, None, "ANY ROOT"),
        (True, True, "al", "ANY"),
        (True, True, "root", "ANY ROOT USERS"),
        (True, True, "administrator", "ANY ROOT USERS OPERATE"),
        (False, False, None, "ANY ROOT USERS OPERATE"),
        (False, True, None, "ANY"),
        (False, True, "root", "ANY ROOT USERS OPERATE"),
    ],
)
def test_only_administrators_operate_a_fleet(has_fleet: bool, has_auth: bool, who: str | None, rights: str) -> None:
    """Without a fleet, etcd's rules apply."""
    sender: Any = SimpleNamespace(caller=Caller(administrator=who == "administrator"))
    user, policy = None if who == "administrator" else who, policy_of(has_fleet, has_auth)
    assert [right.name for right in Right if policy.has_right(sender, user, right)] == rights.split()
