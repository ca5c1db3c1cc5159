"""A command acts only on what was named, and a destructive one says what it did."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy_core.rules.unitfile import parser
from kernel.errors import BadRequest

from ..shell import SERVICE, Shell, open_shell


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Shell]:
    """web.service runs; its file is in ``tmp_path``."""
    with open_shell() as made:
        (tmp_path / "web.service").write_text(SERVICE)
        made.ok("unit", "start", tmp_path / "web.service")
        yield made


@pytest.mark.parametrize(
    "command",
    [
        *(f"{verb} NAME" for verb in "destroy stop unload load start restart reload rollback".split()),
        *(f"{verb} NAME" for verb in "cat status why history versions".split()),
        "destroy web NAME",
        "start ./web.service NAME",
        "scale NAME 0",
        "rollout NAME pause",
        "exec NAME -- true",
    ],
)
def test_the_client_sends_nothing_for_a_slash_that_is_not_a_file(shell: Shell, tmp_path: Path, command: str) -> None:
    (tmp_path / "folder" / "web").mkdir(parents=True)
    shell.relay = lambda verb, args: pytest.fail(f"{verb} was sent")
    for name in ("n@/srv/web", "typo/web.service", "folder/web", "{a/,}web", "web/"):
        refused = shell.run("unit", *command.replace("NAME", name).split(), cwd=tmp_path)
        assert refused.exit_code == 2 and "unknown unit" in refused.stderr, name


@pytest.mark.parametrize("verb", ["destroy", "stop", "unload", "load", "start", "restart"])
def test_the_host_refuses_a_slash_in_a_name(shell: Shell, verb: str) -> None:
    for name in ("n@/srv/web", "n@/srv/web.service", "{n@/srv,a}/web.service", "{a/,}web"):
        with pytest.raises(BadRequest, match="unknown unit"):
            shell.ask(f"unit.{verb}", {"units": [name]})
    assert [(row["desired"], row["active"]) for row in shell.ask("unit.list", {})] == [("launched", "active")]


@pytest.mark.parametrize("verb", ["scale", "rollback", "rollout", "cat", "status", "reload"])
def test_the_host_does_not_take_an_instance_for_a_path(shell: Shell, verb: str) -> None:
    for name in ("n@/srv/web", "n@/srv/web.service", "srv/web"):
        arguments = {"scale": {"unit": name, "count": 0}, "reload": {"units": [name]}}.get(verb, {"unit": name})
        with pytest.raises(BadRequest, match="unknown unit"):
            shell.ask(f"unit.{verb}", arguments)


def test_the_host_understands_the_paths_that_programs_send(shell: Shell) -> None:
    assert shell.ask("unit.cat", {"unit": "./deploy/web.service"}) == SERVICE
    assert shell.ask("unit.reload", {"units": ["./deploy/web.service"]})[0]["unit"] == "web.service"


def test_the_host_takes_the_path_of_an_instance_except_to_destroy_it(shell: Shell, tmp_path: Path) -> None:
    """Clients of version 0.2.0 send it as it was typed, because only the template has a file."""
    (tmp_path / "api@.service").write_text(SERVICE)
    shell.ok("unit", "submit", tmp_path / "api@.service")
    for verb in ("start", "restart", "stop", "unload", "load"):
        rows = shell.ask(f"unit.{verb}", {"units": ["deploy/api@{1..2}.service"]})
        assert [row["unit"] for row in rows] == ["api@1.service", "api@2.service"]
    for name in ("deploy/api@1.service", "typo/web.service"):
        with pytest.raises(BadRequest, match="unknown unit"):
            shell.ask("unit.destroy", {"units": [name]})


def test_the_path_of_a_real_file_names_its_unit(shell: Shell, tmp_path: Path) -> None:
    file = tmp_path / "me@work" / "web.service"
    file.parent.mkdir()
    file.write_text("[Service]\nExecStrt=half edited\n")
    assert shell.ok("unit", "cat", file) == SERVICE
    assert shell.ok("unit", "destroy", file) == "web.service: destroyed\n"
    assert shell.units() == set()


def test_the_path_of_an_instance_needs_only_the_file_of_its_template(shell: Shell, tmp_path: Path) -> None:
    (tmp_path / "api@.service").write_text(SERVICE)
    shell.ok("unit", "submit", tmp_path / "api@.service")
    shell.ok("unit", "start", "./api@{1..2}.service", cwd=tmp_path)
    assert shell.ok("unit", "destroy", "./api@2.service", cwd=tmp_path) == "api@2.service: destroyed\n"
    assert shell.units() == {"web", "api@", "api@1"}


def test_a_file_that_is_not_a_unit_file_names_no_unit(shell: Shell, tmp_path: Path) -> None:
    for name, content in (("web", b"\x7fELF\xff"), ("web", b"#!/bin/sh\n"), ("{web,web}.service", SERVICE.encode())):
        (tmp_path / name).write_bytes(content)
        assert shell.run("unit", "destroy", tmp_path / name).exit_code == 2
    assert shell.units() == {"web"}
    (tmp_path / "web").write_text(SERVICE)
    assert shell.ok("unit", "destroy", tmp_path / "web") == "web.service: destroyed\n"


def test_destroy_does_not_submit_a_file(shell: Shell, tmp_path: Path) -> None:
    (tmp_path / "new.service").write_text(SERVICE)
    assert shell.run("unit", "destroy", tmp_path / "new.service", "ghost").exit_code == 1
    assert shell.units() == {"web"}


def test_destroy_names_what_it_destroyed_and_what_it_stopped(shell: Shell, tmp_path: Path) -> None:
    (tmp_path / "db.service").write_text(SERVICE + "[Install]\nAlias=sql.service\n")
    (tmp_path / "shop.service").write_text("[Unit]\nRequires=db.service\n" + SERVICE)
    shell.ok("unit", "start", tmp_path / "db.service", tmp_path / "shop.service")
    assert shell.ok("unit", "destroy", "sql", "web").splitlines() == [
        "db.service: destroyed",
        "web.service: destroyed",
        "shop.service: stopped, because it depends on a destroyed unit",
    ]
    assert shell.ok("unit", "destroy", "--json", "shop") == "true\n"


def test_a_relation_to_an_instance_with_a_slash_is_not_one_to_another_unit() -> None:
    unit, text = "mount@srv-web.service", "[Unit]\nConflicts=n@%f.service\n" + SERVICE
    assert not parser.load(unit, text)[0].related.get("Conflicts")
    assert any("n@/srv/web.service is ignored" in note for note in parser.verify(unit, text)[1])


def test_an_empty_name_is_not_a_prefix_of_the_only_machine(shell: Shell) -> None:
    """As an unset variable in a script gives it."""
    for words in (("drain", "", "--no-block"), ("remove", "", "--force")):
        refused = shell.run("machine", *words)
        assert refused.exit_code == 2 and "name of the machine is empty" in refused.stderr
    assert [row["state"] for row in shell.ask("machine.list", {})] == ["ready"]


def test_deleting_a_secret_a_login_or_an_access_says_so(shell: Shell) -> None:
    shell.ask("secret.set", {"name": "db", "value": b"x"})
    shell.ask("secret.set", {"registry": "db", "username": "u", "password": "p"})
    shell.ask("access.grant", {"name": "bob", "role": "reader"})
    for words in (("secret", "delete", "registry/db"), ("secret", "delete", "x/db"), ("registry", "logout", "")):
        assert shell.run(*words).exit_code == 2
    assert shell.ok("secret", "delete", "db") == "secret db: deleted\n"
    assert shell.ok("registry", "logout", "db") == "db: login deleted\n"
    assert "no login is stored for db" in shell.run("registry", "logout", "db").stderr
    assert shell.ok("access", "revoke", "bob") == "bob: access revoked\n"


@pytest.mark.parametrize("group", ["machine", "cluster"])
def test_removing_a_machine_says_which_one(group: str) -> None:
    with open_shell(3) as shell:
        shell.world.run(5)  # all machines have registered
        shell.fleet.machines[2].crash()
        shell.world.run(15)
        lost = shell.ask("machine.show", {"machine": "m3"})["id"]
        assert shell.ok(group, "remove", lost) == f"m3 ({lost}): removed\n"


def test_starting_a_file_shows_its_warnings(shell: Shell, tmp_path: Path) -> None:
    (tmp_path / "odd.service").write_text(SERVICE + "[X-Other]\nKey=1\n")
    assert "[X-Other] is not used here" in shell.run("unit", "start", "./odd.service", cwd=tmp_path).stderr
