"""Shipped files, secrets and imports as parts of an application's releases."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from actors.unit.secrets import UnitSecrets
from argosy_core.rules.files.records import ARCHIVES, SECRET_VERSIONS

from ..shell import Shell
from .site import ON_AGENT, act_as, give_engine, let_offers_expire, open_site, stored, until

SERVICE = "[Service]\nExecStart=/bin/serve\nUser=app\n[X-Argosy]\nUpdate=monitor 1s\n"
WEB = f"{SERVICE}File=app.conf\nSecret=pw\n{ON_AGENT}"


@pytest.fixture
def shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    (tmp_path / "shop/secrets").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "shop")
    for name, text in {"web.service": WEB, "other.service": SERVICE, "app.conf": "one", "secrets/pw": "first"}.items():
        Path(name).write_text(text)
    with open_site() as made:
        yield made


def changes(shell: Shell) -> list[str]:
    return [line for line in shell.run("app", "plan", ".").stdout.splitlines() if line.startswith("+") and "=" in line]


def test_a_release_fixes_files_and_secrets(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    starts: list[bytes | None] = []
    monkeypatch.setattr(UnitSecrets, "give", lambda _, spec, run, secrets: starts.append(secrets.get("shop.pw")))
    assert shell.run("app", "plan", ".").exit_code == 1 and not stored(shell, ARCHIVES)
    shell.ok("app", "deploy", ".")
    assert "nothing to change" in shell.ok("app", "deploy", ".")

    act_as(shell, role="operator", applications=["shop"])
    Path("secrets/pw").write_text("second")
    Path("app.conf").write_text("two")
    assert [line.partition("=")[0] for line in changes(shell)] == ["+FileVersion", "+SecretVersion"]
    shell.ok("app", "deploy", ".")
    assert shell.fleet.folders["a1"]["shop-web.service"][1]["app.conf"] == b"two"

    shell.relay = shell.ask
    Path("web.service").rename("renamed.service")
    shell.ok("app", "deploy", ".")
    let_offers_expire(shell)  # only the kept release names the first versions now
    shell.ok("app", "rollback", "shop", "--to", "1")
    assert shell.fleet.folders["a1"]["shop-web.service"][1]["app.conf"] == b"one"
    assert [value for value in starts if value] == [b"first", b"second", b"second", b"first"]
    assert starts.count(None) == 1, "the unit without files and secrets was never restarted"

    shell.ask("secret.delete", {"name": "shop.pw"})
    assert "shop.pw was deleted" in shell.run("app", "rollback", "shop", "--to", "2").output
    shell.ok("app", "remove", "shop")
    until(shell, lambda: not stored(shell, ARCHIVES) and not stored(shell, SECRET_VERSIONS))


def test_a_missing_secret_is_named_before_anything_runs(shell: Shell) -> None:
    Path("secrets/pw").unlink()
    assert "argosy secret set shop.pw" in shell.run("app", "deploy", ".").output and not shell.units()


def test_a_folder_is_imported_unless_the_release_is_refused(shell: Shell) -> None:
    give_engine(shell, shell.fleet.machines[1])
    Path("volumes/data").mkdir(parents=True)
    Path("volumes/data/rows").write_text("from the laptop")
    Path("data.volume").write_text("[Volume]\nVolumeName=rows\n")
    Path("db.container").write_text(f"[Container]\nImage=db\nNetwork=none\nVolume=data.volume:/data\n{ON_AGENT}")
    assert "is imported into the new volume shop.rows" in shell.run("app", "plan", ".").stdout

    shell.ask("unit.submit", {"files": [{"name": "shop-other.service", "content": SERVICE}]})
    assert "does not belong to shop" in shell.run("app", "deploy", ".").output
    assert not shell.fleet.data["a1"] and not shell.ask("secret.list", {})
    shell.ok("unit", "destroy", "shop-other")

    def after_a_long_time(verb: str, args: dict[str, Any]) -> Any:
        if verb == "volume.import":
            let_offers_expire(shell)
        return shell.ask(verb, args)

    shell.relay = after_a_long_time
    shell.ok("app", "deploy", ".")
    assert b"from the laptop" in shell.fleet.data["a1"]["shop.rows"]
    assert "is not imported: the volume shop.rows exists on a1" in shell.ok("app", "deploy", ".", "--verbose")
    assert "imported" not in shell.ok("app", "deploy", ".")


def test_a_deployment_replaces_versions_whose_key_is_lost(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    starts: list[bytes | None] = []
    monkeypatch.setattr(UnitSecrets, "give", lambda _, spec, run, secrets: starts.append(secrets.get("shop.pw")))
    shell.ok("app", "deploy", ".")
    voter = shell.fleet.machines[0]
    for machine in shell.fleet.machines:
        machine.crash(power=True)
    voter.keyring.write(b"")
    starts.clear()
    for machine in shell.fleet.machines:
        machine.start()
    shell.world.run(15.0)
    assert b"first" not in starts
    shell.ok("app", "deploy", ".")
    assert b"first" in starts
