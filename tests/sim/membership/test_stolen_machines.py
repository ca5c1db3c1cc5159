"""``machine remove --force`` says what a machine may know."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from actors.replica.messages import Propose
from argosy_core.rules.ingress.certificates.records import BUNDLES
from argosy_core.rules.records import SECRETS, key_of
from argosy_core.rules.storage.cluster import CLIENT_KEY
from argosy_core.store import commands

from ..shell import SERVICE, Shell, open_shell


@pytest.fixture
def shell() -> Iterator[Shell]:
    """``web`` has failed over from the lost agent a1, and ``db`` has its volume there."""
    with open_shell(agents=2) as shell:
        for name in ("web-key", "db-key", "other-key", "restic-password"):
            shell.ask("secret.set", {"name": name, "value": b"x"})
        for name in (CLIENT_KEY, f"{BUNDLES}acme/shop.test"):
            shell.fleet.machines[0].host.raft.ask(Propose(commands.put(key_of(SECRETS, name), b"")), block=False)
        texts = {
            "web": "[X-Argosy]\nSecret=web-key\nAffinity=machine=a1\n",
            "db": "StateDirectory=db\n[X-Argosy]\nSecret=db-key\nAffinity=machine=a1\n",
            "other": "[X-Argosy]\nSecret=other-key\nAffinity=machine=a2\n",
        }
        files = [{"name": f"{name}.service", "content": SERVICE + text} for name, text in texts.items()]
        shell.ask("unit.submit", {"files": files})
        shell.ok("unit", "start", *texts)
        shell.fleet.machines[1].crash()
        assert shell.world.run_until(lambda: shell.fleet.books.running.get("web.service", {}).keys() - {"a1"}, 200)
        yield shell


def test_an_agent_knows_the_secrets_of_its_present_and_former_units(shell: Shell) -> None:
    advice = shell.run("machine", "remove", "a1", "--force").stderr
    assert "the secrets db-key, web-key: change each" in advice
    assert "the backups' restic-password" in advice
    assert "the storage's key, which opens all replicated volumes. It cannot be replaced yet" in advice
    assert "shop.test" not in advice and "CA key" not in advice


def test_a_voter_knows_everything(shell: Shell) -> None:
    exposure = shell.ask("machine.exposure", {"machine": "m1"})
    assert exposure["is_voter"] and exposure["secrets"] == ["db-key", "other-key", "web-key"]
    assert exposure["certificates"] == ["acme/shop.test"]
