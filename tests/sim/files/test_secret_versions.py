"""Versions of secrets: what a unit gets, and what becomes of old values."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.operator.arguments import UnitFile
from actors.operator.verbs import deploy, unit
from actors.unit.secrets import UnitSecrets
from argosy.cli.files.secret_versions import pin_secrets
from argosy.cli.session import ClientSession
from argosy_core.rules.files.records import SECRET_VERSIONS
from argosy_core.rules.records import SECRETS, EncryptedSecret, key_of

from ..shell import Shell
from .site import ON_AGENT, act_as, let_offers_expire, open_site, stored, until

TEXT = "[Service]\nExecStart=/bin/serve\n[X-Argosy]\nSecret=shop.pw\nUpdate=monitor 1s\n" + ON_AGENT
FILE = UnitFile("shop-db.service", TEXT, "db.service")


@pytest.fixture
def shell() -> Iterator[Shell]:
    with open_site() as made:
        yield made


@pytest.fixture
def given(monkeypatch: pytest.MonkeyPatch) -> list[bytes]:
    """The value at each start of the unit."""
    values: list[bytes] = []
    monkeypatch.setattr(UnitSecrets, "give", lambda _, spec, run, secrets: values.append(secrets["shop.pw"]))
    return values


def pinned(value: bytes | None = None, dry_run: bool = False) -> list[UnitFile]:
    return pin_secrets(ClientSession(), [FILE], "shop", dry_run, {"shop.pw": value} if value else {})


def test_a_unit_keeps_its_version_until_the_next_deployment(shell: Shell, given: list[bytes]) -> None:
    planned = pinned(b"one", dry_run=True)
    assert not stored(shell, SECRETS)
    assert pinned(b"one") == planned == pinned()
    ClientSession().call(unit.SUBMIT(files=planned))
    shell.ok("unit", "start", "shop-db")

    shell.ask("secret.set", {"name": "shop.pw", "value": b"two"})
    shell.ok("unit", "restart", "shop-db")
    assert given == [b"one", b"one"]
    ClientSession().call(deploy.UPDATE(files=pinned()))
    until(shell, lambda: shell.ask("unit.rollout", {"unit": "shop-db"})["phase"] == "done")
    assert given[2:] == [b"two"]

    rotated = shell.ask("secret.rotate", {})
    assert {EncryptedSecret.load(value).key for value in stored(shell, SECRETS).values()} == {rotated["key"]}
    assert pinned(b"one", dry_run=True) == planned, "a rotation changes no unit"
    let_offers_expire(shell)
    shell.ok("unit", "rollback", "shop-db")
    assert given[3:] == [b"one"]
    assert shell.ask("secret.list", {}) == [{"name": "shop.pw", "kind": "secret"}]

    shell.ok("unit", "destroy", "shop-db")
    until(shell, lambda: not stored(shell, SECRET_VERSIONS))
    assert list(stored(shell, SECRETS)) == [key_of(SECRETS, "shop.pw")]


def test_deleting_a_secret_deletes_its_versions(shell: Shell) -> None:
    ClientSession().call(unit.SUBMIT(files=pinned(b"one")))
    ClientSession().call(deploy.UPDATE(files=pinned(b"two")))
    shell.ask("secret.delete", {"name": "shop.pw"})
    assert not stored(shell, SECRETS) and not stored(shell, SECRET_VERSIONS)
    assert "shop.pw was deleted" in shell.run("unit", "rollback", "shop-db").output
    assert "shop.pw was deleted" in shell.run("unit", "start", "shop-db").output


def test_the_operator_of_a_unit_cannot_choose_an_old_value(shell: Shell) -> None:
    plain = UnitFile(FILE.name, TEXT.replace("[X-Argosy]", "User=app\n[X-Argosy]"))
    ClientSession().call(unit.SUBMIT(files=[plain]))
    with_old = pin_secrets(ClientSession(), [plain], "shop", False, {"shop.pw": b"old"})
    act_as(shell, role="operator", units=["shop-*"])
    with pytest.raises(Exception, match="cannot choose its version"):
        ClientSession().try_call(deploy.UPDATE(files=with_old))


def test_the_id_of_a_version_depends_on_the_key(shell: Shell) -> None:
    """So the text of a unit does not let a reader test a guess."""
    before = pinned(b"one", dry_run=True)
    shell.ask("secret.rotate", {})
    assert pinned(b"one", dry_run=True) != before


@pytest.mark.parametrize(
    ("grant", "refusal"),
    [
        ({"role": "reader"}, "your role is reader"),
        ({"role": "operator", "units": ["shop-*"]}, "is not your application"),
        ({"role": "operator", "applications": ["blog"]}, "is not your application"),
    ],
)
def test_others_cannot_ask_about_a_value(shell: Shell, grant: dict, refusal: str) -> None:
    act_as(shell, **grant)
    question = {"application": "shop", "name": "shop.pw", "value": b"guess"}
    with pytest.raises(Exception, match=refusal):
        shell.relay("secret.plan-version", question)
    with pytest.raises(Exception, match=f"{refusal}|not a secret of the application"):
        shell.relay("secret.plan-version", question | {"application": "blog"})
