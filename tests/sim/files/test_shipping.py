"""``File=`` from the operator's disk to the machine of a unit: versions, rights and removal."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from actors.agent.errors import NotAllowed
from actors.agent.messages import AgentPropose, AgentRange
from actors.agent.rights import check_watch
from argosy_core.rules.files import archive
from argosy_core.rules.files.records import ARCHIVES, PIECES
from argosy_core.store import commands
from kernel.errors import BadRequest, Failed
from transport.router import FromAgent

from ..shell import Shell
from .site import ON_AGENT, act_as, let_offers_expire, open_site, stored, until

UNIT = "[Service]\nExecStart=/bin/serve\nUser=app\n[X-Argosy]\nFile=app.conf\nUpdate=monitor 1s\n"


@pytest.fixture
def shell(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    monkeypatch.chdir(tmp_path)
    Path("app.conf").write_text("one")
    Path("web.service").write_text(UNIT + ON_AGENT)
    with open_site() as made:
        yield made


def content(shell: Shell, unit: str = "web.service") -> bytes | None:
    """What a unit has on the agent."""
    found = shell.fleet.folders["a1"].get(unit)
    return found[1]["app.conf"] if found else None


def test_a_change_is_planned_rolled_out_rolled_back_and_removed(shell: Shell) -> None:
    assert shell.run("unit", "plan", ".").exit_code == 1 and not stored(shell, ARCHIVES)
    assert "skipped" not in shell.run("unit", "apply", ".").output
    assert content(shell) == b"one"
    assert shell.run("unit", "plan", ".").exit_code == 0

    Path("app.conf").write_text("two")
    assert "+FileVersion=app.conf web.service/" in shell.run("unit", "plan", ".").stdout
    shell.ok("unit", "apply", ".")
    assert content(shell) == b"two"

    let_offers_expire(shell)
    Path("app.conf").unlink()
    shell.ok("unit", "rollback", "web")
    assert content(shell) == b"one"

    shell.ok("unit", "destroy", "web")
    until(shell, lambda: not stored(shell, ARCHIVES))
    assert not stored(shell, PIECES) and content(shell) is None


def test_instances_share_one_copy_and_have_it_after_a_power_cut(shell: Shell) -> None:
    large = bytes(range(256)) * 2_500
    Path("app.conf").write_bytes(large)
    Path("api@.service").write_text(UNIT + ON_AGENT)
    shell.ok("unit", "submit", "api@.service")
    shell.ok("unit", "start", "api@{1..3}")
    assert len(large) < sum(map(len, stored(shell, b"/_argosy/").values())) < 1.1 * len(large)

    agent = shell.fleet.machines[1]
    agent.crash(power=True)
    shell.fleet.folders["a1"].clear()
    agent.start()
    until(shell, lambda: [content(shell, f"api@{n}.service") for n in (1, 2, 3)] == [large] * 3)


def test_what_one_unit_names_does_not_keep_the_copy_of_another(shell: Shell) -> None:
    Path("a\\x2db.service").write_text(UNIT)
    shell.ok("unit", "submit", "web.service", "a\\x2db.service")
    shell.ok("unit", "destroy", "web")
    shell.world.run(5.0)
    assert len(stored(shell, ARCHIVES)) == 2, "a client may be about to name it"
    let_offers_expire(shell)
    assert [key.split(b"/")[3] for key in stored(shell, ARCHIVES)] == [b"a\\x2db.service"]


def test_a_unit_is_stored_only_with_its_content(shell: Shell) -> None:
    def submit(text: str) -> None:
        shell.ask("unit.submit", {"files": [{"name": "web.service", "content": text}]})

    with pytest.raises(BadRequest, match=r"content of File=app\.conf was not sent"):
        submit(UNIT)
    hashes = [archive.hash_of(b"abc")]
    digest = archive.digest_of(3, hashes)
    assert shell.ask("file.offer", {"owner": "web.service", "size": 3, "hashes": hashes}) == [0]
    with pytest.raises(BadRequest, match="does not match its announced checksum"):
        shell.ask("file.put", {"owner": "web.service", "digest": digest, "number": 0, "data": b"abd"})
    with pytest.raises(Failed, match="is not kept in the cluster"):
        submit(f"{UNIT}FileVersion=app.conf web.service/{digest}\n")

    Path("app.conf").unlink()
    for verb in ("submit", "verify"):
        result = shell.run("unit", verb, "web.service")
        assert result.exit_code == 2 and "app.conf: No such file or directory" in result.output


def test_the_text_of_unit_cat_can_be_submitted_elsewhere(shell: Shell) -> None:
    shell.ok("unit", "submit", "web.service")
    Path("web.service").write_text(shell.ok("unit", "cat", "web"))
    assert "web.service: none" in shell.ok("unit", "submit", "web.service")
    Path("app.conf").unlink()
    assert "web.service: none" in shell.ok("unit", "submit", "web.service")


def test_the_stored_bytes_are_limited(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.control.handlers.deployment.shipped.OWNER_BYTES_MAX", 20_000)
    shell.ok("unit", "submit", "web.service")
    Path("app.conf").write_text("two")
    assert "owner_bytes_max" in shell.run("unit", "update", "web.service").output


def test_an_operator_ships_content_only_for_own_units_that_are_not_root(shell: Shell) -> None:
    Path("web-root.service").write_text(UNIT.replace("User=app\n", ""))
    Path("db.service").write_text(UNIT)
    shell.ok("unit", "submit", "web.service", "web-root.service", "db.service")
    foreign = shell.ok("unit", "cat", "db").splitlines()[-1]
    act_as(shell, role="operator", units=["web*"])

    Path("app.conf").write_text("two")
    shell.ok("unit", "update", "web.service")
    assert "runs as root" in shell.run("unit", "update", "web-root.service").output
    assert "not one of your units" in shell.run("unit", "update", "db.service").output
    Path("web.service").write_text(UNIT.replace("app.conf", "app.conf,mode=0666") + ON_AGENT)
    assert "only administrators can change File=" in shell.run("unit", "update", "web.service").output

    Path("app.conf").unlink()
    Path("web.service").write_text(f"{UNIT}{foreign}\n{ON_AGENT}")
    assert "belongs to db.service" in shell.run("unit", "update", "web.service").output


def test_an_agent_reads_only_the_files_of_its_units(shell: Shell) -> None:
    shell.ok("unit", "submit", "web.service")
    [(key, value)] = stored(shell, PIECES).items()

    def refusal(message: object) -> BaseException | None:
        future = shell.fleet.machines[0].host.desk.ask(FromAgent("a1", message), block=False)
        assert shell.world.run_until(lambda: future.done, 10)
        return future.error

    assert isinstance(refusal(AgentRange(key, None, 0)), NotAllowed)
    shell.ok("unit", "start", "web")
    assert refusal(AgentRange(key, None, 0)) is None
    guess = commands.txn([commands.compare(key, "value", "=", value)], [])
    for message in (AgentRange(key, b"/_argosy/g", 0), AgentPropose(guess, 1000)):
        assert isinstance(refusal(message), NotAllowed)
    with pytest.raises(NotAllowed, match="but not watch them"):
        check_watch("a1", key, None)
