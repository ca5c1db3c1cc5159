"""Roles: who may do what, until when, and what the audit log says of it."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest

from actors.operator.command import Command
from actors.store_client import to_json
from actors.stored_units import StoredUnits
from argosy.control import audit
from argosy.control.access import FromToken, FromUser, UnknownCaller
from argosy.control.rights import Forbidden, check, matches
from argosy.control.table import COMMANDS
from argosy_core.rules.records import UNITS, Access, Role, StateRecord, key_of
from argosy_core.rules.unitfile import instances
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.workloads import LogPage
from argosy_core.store.store import Item
from kernel.errors import BadRequest
from kernel.sim import Faults, World
from transport.router import ClientIdentity, FromClient
from transport.tls import IdentityError

from ..fleet import Fleet
from ..membership.test_joining import Signer

PLAIN = "[Service]\nExecStart=/bin/serve\nUser=app\n"
ROOT = "[Service]\nExecStart=/bin/serve\n"
CONTAINER = "[Container]\nImage=app:1\nVolume=/srv:/srv\n"
#: What is stored of units, by their names.
STORED = {
    "api@.service": PLAIN,
    "api@1.service": PLAIN,
    "api-root.service": ROOT,
    "api-setup.service": PLAIN + "PermissionsStartOnly=yes\n",
    "api-login.service": PLAIN + "PAMName=login\n",
    "api-legacy.service": ROOT + "EnvironmentFile=/etc/api\n",
    "api-confined.service": PLAIN + "InaccessiblePaths=/a \\\n  /b\n",
    "api-box.service": CONTAINER,
    "api-user@.service": CONTAINER + "User=1000\n",
    "db.service": PLAIN + "[Install]\nAlias=api-db.service\n",
}
READER, OPERATOR = Access(Role.READER, 0.0), Access(Role.OPERATOR, 0.0, ("api@*", "api-*"))


def _known() -> StoredUnits:
    records = {unit: {"content": text, "hash": "h", "desired": "inactive"} for unit, text in STORED.items()}
    return StoredUnits({key_of(UNITS, unit): Item(to_json(record), 1, 1, 1, 0, 0) for unit, record in records.items()})


def _refusal(access: Access, verb: str, running: str = "h", **args: Any) -> str:
    """Why somebody may not do something; empty if it is allowed."""
    definition = COMMANDS[verb]
    arguments = definition.read(Command(verb, args))
    state = StateRecord("", "loaded", "active", "running", "success", "none", 0, running, 0, 1, 1, {}, 0.0)
    try:
        check(access, verb, definition.required(arguments), arguments, _known, lambda unit: {"m1": state})
    except Forbidden as error:
        return str(error)
    return ""


# -- the table ---------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("verb", "args"),
    [
        ("machine.remove", {"machine": "m1"}),
        ("release.publish", {"envelope": {"signed": {}, "signatures": {}}}),
        ("access.grant", {"name": "me", "role": "reader"}),
        ("secret.list", {}),
        ("actor.ask", {"path": "m1/raft", "message": {}}),
        ("lock.set-max", {"max": 9}),
        ("cluster.voters", {"size": 1}),
        ("kv.put", {"key": "/a", "value": ""}),
        ("unit.apply", {"files": []}),
    ],
)
def test_only_administrators_change_the_cluster(verb: str, args: dict[str, Any]) -> None:
    for access in (READER, OPERATOR):
        assert "needs an administrator" in _refusal(access, verb, **args)
    assert not _refusal(Access(Role.ADMINISTRATOR, 0.0), verb, **args)


def test_readers_read_and_change_nothing() -> None:
    for verb in ("unit.list", "unit.cat", "unit.logs", "unit.status", "cluster.status", "cluster.voters"):
        assert not _refusal(READER, verb, unit="db")
    for verb in ("unit.start", "unit.submit", "unit.enter", "unit.destroy"):
        assert "your role is reader" in _refusal(READER, verb, units=["api@1"], unit="api@1", files=[], argv=["id"])


def test_operators_are_limited_to_their_units() -> None:
    for verb in ("unit.start", "unit.stop", "unit.logs"):
        assert not _refusal(OPERATOR, verb, units=["api@{1..3}"])
        assert "db.service is not one of your units" in _refusal(OPERATOR, verb, units=["api@1", "db"])
    assert not _refusal(OPERATOR, "unit.logs", units=["api@*"])
    assert _refusal(OPERATOR, "unit.logs", units=["*"])
    assert _refusal(Access(Role.OPERATOR, 0.0, ("api?",)), "unit.logs", units=["api*"]), "a wider pattern"
    assert _refusal(OPERATOR, "unit.logs", units=["api@1"], after={"db.service@m1": ""})
    assert "must name the units" in _refusal(OPERATOR, "unit.records")
    assert "db.service" in _refusal(OPERATOR, "unit.start", units=["api-db"]), "an alias is no way around"


@pytest.mark.parametrize(
    ("verb", "args"),
    [
        ("unit.records", {"unit": "api@1"}),
        ("unit.records", {"files": [{"name": "api@1"}]}),
        ("unit.start", {"units": ["db"], "after": {"api@1@m1": ""}}),
        ("unit.rollback", {"unit": "db", "units": ["api@1"]}),
    ],
)
def test_other_arguments_grant_no_access_to_units(verb: str, args: dict[str, Any]) -> None:
    """``unit.records`` must not show all files to an operator who names a unit in an argument that it ignores."""
    assert _refusal(OPERATOR, verb, **args)


def test_one_instance_is_not_its_template() -> None:
    """A rollback of an instance is one of its template, and so of all others."""
    one = Access(Role.OPERATOR, 0.0, ("api@1",))
    assert not _refusal(one, "unit.restart", units=["api@1"])
    assert "api@.service is not one of your units" in _refusal(one, "unit.rollback", unit="api@1")
    assert not _refusal(OPERATOR, "unit.rollback", unit="api@1")


@pytest.mark.parametrize(
    ("verb", "args"),
    [
        ("release.policy", {"policy": {"block_users": False}}),
        ("release.policy", {"policy": {"rate": 0}}),
        ("cluster.rebalance", {"apply": True}),
    ],
)
def test_a_change_to_nothing_is_a_change(verb: str, args: dict[str, Any]) -> None:
    """``argosy release policy --no-block-users`` must not count as a read."""
    assert "needs an administrator" in _refusal(READER, verb, **args)
    definition = COMMANDS[verb]
    assert definition.logs(definition.read(Command(verb, args)))
    assert not _refusal(READER, verb, **dict.fromkeys(args))


def test_operators_make_no_instance_whose_name_hides_a_command() -> None:
    """``%I`` gives a shell what is escaped in the name."""
    assert "administrator" in _refusal(OPERATOR, "unit.start", units=["api@a\\x3bid.service"])
    assert not _refusal(OPERATOR, "unit.start", units=["api@a.service"])


@pytest.mark.parametrize("instance", ["..", ".", "-", "a-..-..-etc"])
def test_operators_make_no_instance_whose_name_leads_a_mount_elsewhere(instance: str) -> None:
    assert "at another directory" in _refusal(OPERATOR, "unit.start", units=[f"api@{instance}.service"])
    assert not _refusal(OPERATOR, "unit.start", units=["api@a..b-1.2.service"])


def test_patterns_match_names_with_and_without_a_suffix() -> None:
    assert matches(("api@*",), "api@1.service") and matches(("api",), "api.service")
    assert not matches(("api",), "api2.service")


# -- nobody becomes root through a unit ----------------------------------------------------------------


@pytest.mark.parametrize(
    ("unit", "content", "refused"),
    [
        ("api@", PLAIN.replace("serve", "serve-2"), ""),
        ("api@2", PLAIN + "Environment=A=1\n", ""),
        ("api-root", ROOT, ""),
        ("api-legacy", STORED["api-legacy.service"], ""),  # only its dialect changes
        ("api-root", ROOT.replace("serve", "sh"), "runs as root"),
        ("api-root", PLAIN, "change User="),
        ("api@", ROOT, "change User="),
        ("api@", PLAIN.replace("app", "0"), "change User="),
        ("api@", PLAIN.replace("=/bin", "=+/bin"), "which run as root"),
        ("api@", PLAIN.replace("=/bin", "=!!/bin"), "which run as root"),
        ("api-setup", STORED["api-setup.service"].replace("serve", "serve-2"), ""),
        ("api-setup", STORED["api-setup.service"] + "ExecStartPre=/bin/sh\n", "which run as root"),
        ("api-login", STORED["api-login.service"] + "Environment=A=1\n", "modules run as root"),
        ("api@", PLAIN + "EnvironmentFile=/etc/shadow\n", "change EnvironmentFile="),
        ("api@", PLAIN + "[X-Argosy]\nSecret=db\n", "change Secret="),
        ("api@", PLAIN + "[Unit]\nConflicts=db.service\n", "change Conflicts="),
        ("api@", CONTAINER, "change"),
        ("api-box", CONTAINER.replace("app:1", "app:2"), ""),
        ("api-box", CONTAINER.replace("/srv:/srv", "/:/host"), "change Volume="),
        ("api-new", PLAIN, "is new"),
    ],
)
def test_operators_change_what_a_unit_runs_and_not_its_rights(unit: str, content: str, refused: str) -> None:
    for verb in ("unit.submit", "unit.update"):
        why = _refusal(OPERATOR, verb, files=[{"name": unit, "content": content}])
        assert refused in why and bool(why) == bool(refused)


@pytest.mark.parametrize(
    ("content", "refused"),
    [
        ("[Service]\nExecStart=/bin/serve\nUser=app\nEnvironment=A=1\rUser=root\n", "change User="),
        (
            "[Service]\nExecStart=/bin/serve \\ \nUser=app\n",
            "",
        ),  # one line in the legacy dialect, so it is stored with a marker
        ("[Service]\nExecStart=/bin/serve \\ \nExecStartPre=+/bin/sh\nUser=app\n", "which run as root"),
        (marked("[Service]\nExecStart=/bin/serve \\ \nUser=app\n"), ""),
        (PLAIN.replace("serve", "serve caf\\u00e9"), ""),
    ],
)
def test_an_operators_file_is_checked_as_hosts_will_read_it(content: str, refused: str) -> None:
    why = _refusal(OPERATOR, "unit.submit", files=[{"name": "api@", "content": content}])
    assert refused in why and bool(why) == bool(refused)


def test_no_line_hides_from_the_legacy_dialect_to_count_in_an_instance() -> None:
    """Both readings of the template are equal; those of its instances are not."""
    content = STORED["api-user@.service"] + "Environment=A%i=1\n#\rUser=%i000\n"
    assert "change User=" in _refusal(OPERATOR, "unit.submit", files=[{"name": "api-user@", "content": content}])


def test_an_operator_gives_no_instance_a_file_of_its_own() -> None:
    """The current dialect takes these lines for descriptions, and the legacy one refuses the percent sign."""
    lines = instances.section("2", ROOT).strip().split("\n")
    hidden = "[Unit]\nDescription=90% full\n" + "".join(f"#\rDescription=\\\n{line}\n" for line in lines)
    assert instances.own_texts(PLAIN + hidden) == {"2": ROOT}
    why = _refusal(OPERATOR, "unit.submit", files=[{"name": "api@", "content": PLAIN + hidden}])
    assert "only administrators can change the drop-ins of instances" in why


@pytest.mark.parametrize(("space", "refused"), [(" \\\n  ", False), ("\N{NO-BREAK SPACE}", True)])
def test_an_operator_joins_no_words_when_the_dialect_changes(space: str, refused: bool) -> None:
    content = f"{PLAIN}InaccessiblePaths=/a{space}/b\n[Unit]\nDescription=90% full\n"
    assert bool(_refusal(OPERATOR, "unit.submit", files=[{"name": "api-confined", "content": content}])) is refused


def test_a_drop_in_is_a_part_of_the_file() -> None:
    dropin = {"path": "api@.service.d/a.conf", "content": "[Service]\nUser=root\n"}
    assert "User=" in _refusal(OPERATOR, "unit.submit", files=[{"name": "api@", "content": PLAIN, "dropins": [dropin]}])


def test_operators_run_no_commands_inside_units_of_root() -> None:
    assert not _refusal(OPERATOR, "unit.enter", unit="api@1", argv=["id"])
    assert "runs as root" in _refusal(OPERATOR, "unit.enter", unit="api-root", argv=["id"])
    assert "another file" in _refusal(OPERATOR, "unit.enter", running="older", unit="api@1", argv=["id"])


def test_operators_cannot_roll_back_to_a_version_with_other_rights(office: Office) -> None:
    """A privilege that an administrator removed from a unit stays removed."""
    bob = office.root("access.grant", name="bob", role="operator", units=["api"], request=b"key")["certificate"]
    wide, narrow = PLAIN + "[X-Argosy]\nKeys=/ write\n", PLAIN + "[X-Argosy]\nKeys=/api/ read\n"
    for content in (wide, narrow):
        office.root("unit.submit", files=[{"name": "api", "content": wide}])
        office.root("unit.update", files=[{"name": "api", "content": content}])
    first = office.root("unit.versions", unit="api")[0]["hash"]
    with pytest.raises(Forbidden, match="change Keys="):
        office.client(bob, "unit.rollback", unit="api", to=first)
    office.client(bob, "unit.update", files=[{"name": "api", "content": narrow.replace("serve", "serve-2")}])
    second = office.root("unit.versions", unit="api")[-2]["hash"]
    assert office.client(bob, "unit.rollback", unit="api", to=second)["to"] == second
    assert office.root("unit.rollback", unit="api", to=first)["to"] == first


def test_a_log_has_a_name_and_no_path(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    """A reader could name any directory of a machine."""
    bob = office.root("access.grant", name="bob", role="reader", request=b"key")["certificate"]
    control, asked = office.fleet.machines[0].host.control._mailbox.actor, []
    monkeypatch.setattr(
        control.host.ports.processes, "read_log", lambda unit, *rest: asked.append(unit) or rest[-1](LogPage("", []))
    )
    office.client(bob, "unit.logs", after={f"../../srv/other@{control.host.machine}": ""})
    assert asked == ["other.service"]


# -- arguments -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("verb", COMMANDS)
def test_the_arguments_of_every_command_can_be_read(verb: str) -> None:
    """``msgspec`` finds out only now that it cannot read a type."""
    with suppress(BadRequest):
        COMMANDS[verb].read(Command(verb, {}))


def test_a_wrong_argument_is_named() -> None:
    with pytest.raises(BadRequest, match=r"unit.start.*units"):
        _refusal(OPERATOR, "unit.start", units="api")
    with pytest.raises(BadRequest, match=r"unit.start.*units"):
        _refusal(OPERATOR, "unit.start")


def test_arguments_of_newer_clients_are_ignored() -> None:
    assert not _refusal(OPERATOR, "unit.start", units=["api@1"], within=None, colour="red")


# -- granting and revoking, in a cluster -----------------------------------------------------------------


class Authority(Signer):
    """A fake certificate authority that can read what it signed."""

    def holder(self, certificate: bytes, request: bytes) -> tuple[str, str]:
        role, _, name = certificate.decode().partition(" ")
        return name, role


class Office:
    """A fleet, and users who send commands to its hosts."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.fleet = Fleet(1, 3, world)
        self.fleet.start()
        self.fleet.do("cluster.status")
        for machine in self.fleet.machines:
            machine.host.control._mailbox.actor.host.authority = Authority()

    def ask(self, message: Any, machine: int = 0) -> Any:
        """The answer; raises the refusal."""
        answers: list[Any] = []
        self.fleet.machines[machine].host.control.ask(message, block=False).on_done(answers.append)
        assert self.world.run_until(lambda: bool(answers), 30)
        if answers[0].error is not None:
            raise answers[0].error
        return answers[0].value

    def root(self, verb: str, **args: Any) -> Any:
        return self.ask(FromUser("root (uid 0)", Command(verb, args)))

    def client(self, shown: bytes, verb: str, machine: int = 0, **args: Any) -> Any:
        name = shown.decode().removeprefix("client ")
        return self.ask(FromClient("client-1", Command(verb, args), ClientIdentity(name, "10.0.0.9:5")), machine)

    def bearer(self, token: str, verb: str, **args: Any) -> Any:
        return self.ask(FromToken(token, "10.0.0.8", Command(verb, args)))

    def log(self, lines: int = 50) -> list[dict[str, Any]]:
        rows: list[dict[str, Any]] = self.root("access.log", lines=lines)["rows"]
        return rows


@pytest.fixture
def office() -> Iterator[Office]:
    with World(1, Faults()) as world:
        yield Office(world)


def test_access_is_granted_used_and_revoked(office: Office) -> None:
    """Revocation applies on all hosts and is permanent: a new grant does not revive an old certificate."""
    bob = office.root("access.grant", name="bob", role="reader", request=b"key")["certificate"]
    assert office.client(bob, "unit.list", machine=1) == []
    with pytest.raises(Forbidden):
        office.client(bob, "unit.destroy", units=["a"])
    office.root("access.grant", name="bob", role="administrator", request=b"key")
    assert office.client(bob, "secret.list") == []
    office.root("access.revoke", name="bob")
    office.world.run(1)
    new = office.root("access.grant", name="bob", role="reader", request=b"key")["certificate"]
    office.world.run(1)
    for machine in range(3):
        with pytest.raises(UnknownCaller, match="revoked"):
            office.client(bob, "unit.list", machine)
        assert office.client(new, "unit.list", machine) == []
    with pytest.raises(UnknownCaller):
        office.client(bob, "certificate.renew", certificate=bob, request=b"key")


def test_an_invalid_signing_request_is_granted_no_access(office: Office) -> None:
    with pytest.raises(IdentityError):
        office.root("access.grant", name="bob", role="reader", request=b"garbage")
    assert "bob" not in [row["name"] for row in office.root("access.list")]


def test_access_expires(office: Office) -> None:
    """A certificate that was renewed does not outlive it."""
    bob = office.root("access.grant", name="bob", role="reader", ttl_s=60, request=b"key")["certificate"]
    token = office.root("access.grant", name="ci", role="reader", ttl_s=60)["token"]
    assert office.client(bob, "certificate.renew", certificate=bob, request=b"key")["certificate"] == bob
    assert office.bearer(token, "unit.records") == []
    office.world.run(70)
    with pytest.raises(UnknownCaller, match="has expired"):
        office.client(bob, "unit.list")
    with pytest.raises(UnknownCaller, match="has expired"):
        office.bearer(token, "unit.list")
    with pytest.raises(UnknownCaller, match="has expired"):
        office.ask(Command("certificate.renew", {"certificate": bob, "request": b"key"}))


def test_a_token_is_known_by_its_secret(office: Office) -> None:
    token = office.root("access.grant", name="ci", role="reader")["token"]
    for wrong in (token[:-1], "argosy-access.ci.", "argosy-access.ci", "argosy-access.administrator.x", ""):
        with pytest.raises(UnknownCaller):
            office.bearer(wrong, "unit.list")
    assert office.bearer(token, "unit.list") == []
    item = office.root("kv.get", key="/_argosy/access/ci")
    assert token.rpartition(".")[2] not in item["value"]


def test_the_founding_certificate_needs_no_record_and_can_be_revoked(office: Office) -> None:
    founder = b"client administrator"
    assert office.client(founder, "secret.list") == []
    office.root("access.revoke", name="administrator")
    with pytest.raises(UnknownCaller):
        office.client(founder, "unit.list")
    with pytest.raises(UnknownCaller):
        office.client(b"", "unit.list")


# -- the audit log -----------------------------------------------------------------------------------


def test_the_audit_log_says_who_did_what_from_where(office: Office) -> None:
    """It has no secrets, file contents or invalid commands, and all hosts have it."""
    founder = b"client administrator"
    office.root("secret.set", name="db", value=b"hunter2")
    office.client(founder, "unit.submit", files=[{"name": "a.service", "content": PLAIN}])
    office.client(founder, "unit.list")
    with pytest.raises(Exception, match="unknown unit"):
        office.client(founder, "unit.destroy", units=["b"])
    office.world.run(1)  # a refusal does not wait until its entry is stored
    rows = [[row[key] for key in ("who", "proof", "address", "verb", "about", "result")] for row in office.log()]
    assert rows == [
        ["root (uid 0)", "user", "m1", "secret.set", "name db", "done"],
        ["administrator", "certificate", "10.0.0.9:5", "unit.submit", "files a.service", "done"],
    ]
    office.fleet.machines[0].crash()
    office.world.run(10)
    assert len(office.ask(FromUser("root", Command("access.log", {})), 1)["rows"]) == 2


def test_an_entry_is_written_with_the_change(office: Office) -> None:
    """In one revision: a host that dies after it cannot hide it."""
    office.root("secret.set", name="db", value=b"x")
    item = office.root("kv.get", key="/_argosy/secrets/db")
    [entry] = office.root("kv.ls", key="/_argosy/audit/")["items"]
    assert entry["mod_revision"] == item["mod_revision"]


def test_unknown_callers_write_nothing_into_the_audit_log(office: Office) -> None:
    """A machine that joins is in it, a wrong token is not."""
    token = office.root("cluster.token")["token"].rpartition(".")[0]
    about = {"name": "m9", "address": "m9:1", "url": "", "request": b"key"}
    guest = ClientIdentity("", "10.0.0.7:1")
    with pytest.raises(Exception, match="unknown, used up or expired"):
        office.ask(FromClient("guest-1", Command("join", {**about, "token": "a.b"}), guest))
    office.ask(FromClient("guest-1", Command("join", {**about, "token": token}), guest))
    [_, joined] = office.log()
    assert (joined["who"], joined["address"], joined["verb"]) == (token.partition(".")[0], "10.0.0.7:1", "join")


def test_killing_the_control_actor_is_answered_and_logged(office: Office) -> None:
    office.world.run(5)  # the machines are known by their names
    assert office.root("actor.kill", path="m1/control") is True
    office.world.run(3)
    rows = office.ask(FromUser("root", Command("access.log", {})), 1)["rows"]
    assert [(row["verb"], row["about"]) for row in rows] == [("actor.kill", "path m1/control")]


def test_the_audit_log_has_a_limit(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(audit, "ENTRIES_MAX", 5)
    monkeypatch.setattr(audit, "TRIM_EVERY", 1)
    for number in range(12):
        office.root("secret.set", name=f"s{number}", value=b"x")
    office.world.run(1)
    names = [row["about"] for row in office.log()]
    assert len(names) <= 6 and names[-1] == "name s11"
