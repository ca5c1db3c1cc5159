"""No file of an operator changes as whom a unit runs, or what it is given."""

from __future__ import annotations

import random
from contextlib import suppress

import msgspec
import pytest

from actors.operator.arguments import Arguments, FilesArguments, UnitFile
from actors.operator.command import Command
from actors.store_client import to_json
from actors.stored_units import StoredUnits
from argosy.control.rights import Forbidden, check, check_change
from argosy.control.table import COMMANDS
from argosy_core.rules.records import UNITS, Access, Role, key_of
from argosy_core.rules.unitfile import instances, parser, readings
from argosy_core.rules.unitfile.dialect import marked, unmarked
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.syntax import UnitFileError
from argosy_core.store.store import Item

TEMPLATE = "api@.service"
PROCESS = "[Unit]\nDescription=API\n[Service]\nExecStart=/bin/serve %i\nUser=app\nProtectSystem=strict\n"
CONTAINER = "[Container]\nImage=app:1\nUser=1000\nVolume=/srv/%i:/srv:ro\nNoNewPrivileges=yes\n"
LINES = (
    *("Environment=A=1", "Environment=A%i=1", "Description=90% full", "Exec=sh", "Image=app:2", "#", ""),
    *("User=0", "User=", "ExecStartPre=+/bin/sh", "ExecStop=/bin/sh", "ProtectSystem=no", "Volume=/:/host"),
    *("[Unit]", "[Service]", "[Container]", "[X-Instance 2]", 'Line="[Service]"'),
)
ENDS = ("\n",) * 8 + ("\r\n", "\r", "\n\r", "\\\n", "\\ \n", "\\\\\n", "\\\r\n", "\xa0\n", "\n\ufeff", "\x0b", "\u2028")


def run(verb: str, arguments: Arguments, stored: str, others: dict[str, str] | None = None) -> None:
    records = {
        key_of(UNITS, unit): to_json({"content": text, "hash": "h", "desired": "inactive"})
        for unit, text in {TEMPLATE: stored, **(others or {})}.items()
    }
    known = StoredUnits({key: Item(record, 1, 1, 1, 0, 0) for key, record in records.items()})
    check(Access(Role.OPERATOR, 0.0, ("api@*",)), verb, COMMANDS[verb].right, arguments, lambda: known, lambda _: {})


def asked(verb: str, **arguments: object) -> tuple[str, Arguments]:
    return verb, COMMANDS[verb].read(Command(verb, arguments))


def submit(stored: str, content: str) -> None:
    run("unit.submit", FilesArguments([UnitFile(TEMPLATE, content)]), stored)


def given(unit: str, text: str) -> UnitSpec:
    """A spec without what an operator chooses; fails if a command is privileged."""
    spec = parser.load(unit, text)[0]
    commands = [name for name in spec.__struct_fields__ if name.startswith("exec_")]
    assert not any(command.privileged for name in commands for command in getattr(spec, name))
    if spec.container is None:
        return msgspec.structs.replace(spec, description="", environment={}, **dict.fromkeys(commands, ()))
    spec.container.image, spec.container.exec, spec.container.environment = "", [], {}
    return msgspec.structs.replace(spec, description="")


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("is_marked", [False, True])
@pytest.mark.parametrize("text", [PROCESS, CONTAINER], ids=["process", "container"])
def test_what_is_accepted_leaves_the_protected_fields_unchanged(text: str, is_marked: bool, seed: int) -> None:
    dice, stored, accepted = random.Random(seed), marked(text) if is_marked else text, 0
    for _ in range(100):
        lines = text.splitlines(keepends=True)
        for _ in range(dice.randint(1, 3)):
            lines.insert(dice.randint(0, len(lines)), dice.choice(LINES) + dice.choice(ENDS))
        content = "".join(lines)
        try:
            submit(stored, content)
        except Forbidden, UnitFileError:
            continue
        accepted += 1
        candidate = readings.to_store(TEMPLATE, content)
        for unit in (TEMPLATE, "api@2.service", "api@root.service"):
            with suppress(UnitFileError):  # then it does not run
                assert given(unit, candidate) == given(unit, stored), repr(content)
    assert accepted


@pytest.mark.parametrize("char", "\x01\x0b\x0c\x1c\x1b\x7f\x85\xa0\u2028\u3000\ufeff")
def test_only_administrators_write_ambiguous_characters(char: str) -> None:
    content = PROCESS.replace("API", f"A{char}PI")
    with pytest.raises(Forbidden, match=rf"api@.service:2: .* U\+{ord(char):04X}"):
        submit(PROCESS, content)
    submit(content, content.replace("serve", "serve-2"))


@pytest.mark.parametrize("text", [PROCESS, CONTAINER + "ReadOnly=yes\nEnvironmentFile=/etc/api\n"])
def test_ordinary_changes_are_accepted(text: str) -> None:
    content = text + "# für\talle\nEnvironment=A=1 \\\n\tB=2\n"
    for stored in (text, marked(text)):
        for new in (content, content.replace("\n", "\r\n"), "\ufeff" + content):
            submit(stored, new)


def test_an_operator_changes_no_mount_by_changing_the_dialect() -> None:
    legacy = CONTAINER + "Volume=/srv/${APP}:/etc/app\n"
    with pytest.raises(Forbidden, match=r"container\.volumes.*an administrator must submit it"):
        submit(legacy, legacy)
    submit(marked(legacy), legacy.replace("app:1", "app:2"))


def test_an_operator_activates_no_ignored_file_of_an_instance() -> None:
    legacy = PROCESS + instances.section("2", PROCESS.replace("app", "root"))
    with pytest.raises(Forbidden, match="drop-ins of instances"):
        submit(legacy, legacy)


def test_the_name_of_an_instance_makes_no_operator_root() -> None:
    stored = PROCESS.replace("app", "%i")
    with pytest.raises(Forbidden, match=r"api@root\.service runs as root"):
        submit(stored, stored.replace("serve", "sh"))


@pytest.mark.parametrize(
    "stored",
    [
        *(PROCESS + f"{line}\n" for line in ("User=%i", "Group=%i", "SupplementaryGroups=web %I", "Group=%%%i")),
        *(CONTAINER + f"{line}\n" for line in ("GroupAdd=%i", "Network=app@.network", "NetworkAlias=%i", "Pod=%i.pod")),
        *(CONTAINER + f"PodmanArgs={words}\n" for words in ("--network=%i", "--network-alias %i", "--group-add %i")),
        PROCESS + "[X-Argosy]\nService=%i\n",
    ],
)
def test_an_operator_chooses_no_user_or_group_by_the_name_of_an_instance(stored: str) -> None:
    for command in (asked("unit.start", units=["api@disk"]), asked("unit.scale", unit="api@", count=2)):
        with pytest.raises(Forbidden, match=r"api@(disk|2).service is new, and its name chooses a user"):
            run(*command, stored, {"api@1.service": stored})
    run(*asked("unit.start", units=["api@1"]), stored, {"api@1.service": stored})
    run(*asked("unit.scale", unit="api@", count=1), stored, {"api@1.service": stored})


@pytest.mark.parametrize(
    ("source", "line"),
    [
        *(("Environment=WHO=%i", f"{key}=${{WHO}}") for key in ("User", "GroupAdd", "Network", "NetworkAlias")),
        ('Environment=A=1 "WHO=--network %i"', "PodmanArgs=$WHO"),
        ("EnvironmentFile=/etc/api/%i", "User=${WHO}"),
        ("Environment=A=1", "NetworkAlias=${ARGOSY_UNIT}"),
    ],
)
def test_a_variable_does_not_hide_the_name_of_an_instance(source: str, line: str) -> None:
    start = asked("unit.start", units=["api@disk"])
    with pytest.raises(Forbidden, match="an administrator must start it first"):
        run(*start, f"{CONTAINER}{line}\n[Service]\n{source}\n")
    run(*start, f"{CONTAINER}User=${{OWN}}\nLabel=a=${{WHO}}\n[Service]\nEnvironment=OWN=app\nEnvironment=WHO=%i\n")


@pytest.mark.parametrize("line", ["ContainerName=shop-%i", "HostName=%i", "PodmanArgs=--name %i"])
def test_an_operator_hides_no_service_by_the_name_of_an_instance(line: str) -> None:
    start, stored = asked("unit.start", units=["api@db"]), f"{CONTAINER}{line}\n"
    run(*start, stored)
    stored += "Network=shop.network\n"
    run(*asked("unit.scale", unit="api@", count=2), stored)
    with pytest.raises(Forbidden, match="an administrator must start it first"):
        run(*start, stored)


def test_an_operator_chooses_no_group_through_a_unit_that_starts_another() -> None:
    job = {"job@.service": PROCESS + "Group=%i\n", "step@.service": PROCESS + "[Unit]\nOnSuccess=job@%i.service\n"}
    timer = {"api@.timer": "[Timer]\nOnActiveSec=1\nUnit=job@%i.service\n"}
    start = asked("unit.start", units=["api@disk"])
    with pytest.raises(Forbidden, match=r"Group=%i in job@\.service"):
        run(*start, PROCESS + "[Unit]\nWants=step@%i.service\n", job)
    with pytest.raises(Forbidden, match=r"Group=%i in job@\.service"):
        run(*asked("unit.start", units=["api@disk.timer"]), PROCESS, job | timer)
    run(*start, PROCESS + "Group=%p\n[Unit]\nWants=job@www.service\nAfter=job@%i.service\n", job)


def test_only_administrators_change_a_container_with_commands_on_the_machine() -> None:
    stored = marked(CONTAINER + "[Service]\nExecStopPost=/srv/%i/backup\n")
    with pytest.raises(Forbidden, match="run as root on the machine"):
        submit(stored, unmarked(stored).replace("app:1", "app:2"))
    with pytest.raises(Forbidden, match="only administrators can change ExecStartPre="):
        submit(CONTAINER, CONTAINER + "[Service]\nExecStartPre=/bin/sh\n")
    run(*asked("unit.start", units=["api@1"]), stored)
    submit(CONTAINER + "ReloadCmd=reload\n", CONTAINER.replace("app:1", "app:2") + "ReloadCmd=reload\n")


@pytest.mark.parametrize(
    "line", ["Privileged=yes", "PodmanArgs=--privileged", "HostNamespace=pid", "DeviceRule=a *:* rwm"]
)
def test_only_administrators_change_a_container_that_reaches_the_machine(line: str) -> None:
    with pytest.raises(Forbidden, match="root in the container is root on the machine"):
        submit(marked(f"{CONTAINER}{line}\n"), f"{CONTAINER}{line}\n".replace("app:1", "app:2"))
    with pytest.raises(Forbidden, match="only administrators can change"):
        submit(CONTAINER, f"{CONTAINER}{line}\n")


def test_a_rollback_brings_no_privileged_command_back() -> None:
    with pytest.raises(Forbidden, match="which run as root"):
        check_change(TEMPLATE, PROCESS, PROCESS + "ExecStartPre=+/bin/setup\n")
