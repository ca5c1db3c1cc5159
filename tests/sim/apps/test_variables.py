"""Values from outside a Compose file stay private, and a variable that is not set changes nothing in silence."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from actors.operator.command import Command
from actors.operator.verbs.image import Declared
from argosy.control.access import FromToken
from argosy.control.rights import Forbidden, check_change
from argosy_core.rules.cluster.limits import SECRETS_LIMIT
from argosy_core.rules.container.arguments import ContainerRun
from argosy_core.rules.images.port import Account
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import marked
from argosy_core.rules.version import VERSION
from kernel.sim import Faults, World

from ... import docker_compose
from ..ports.processes import SimHandle
from ..shell import Shell, in_front_of
from ..storage.volume_site import VolumeSite
from .data.test_data import Author

STRIPE = "sk-live-4471-first"
PASSED = {"STRIPE_SK": "${STRIPE_SK}", "SMTP_LOGIN": "${SMTP_LOGIN}", "MODE": "as-written"}


class Site(Author):
    """Records the request with which the last container was created."""

    def __init__(self, shell: Shell, folder: Path, patch: pytest.MonkeyPatch) -> None:
        super().__init__(shell, folder)
        self.created: dict[str, Any] = {}
        run = SimHandle.run

        def run_and_record(handle: SimHandle, step: str, command: Any) -> None:
            run(handle, step, command)
            if isinstance(command, ContainerRun):
                self.created = command.create

        patch.setattr(SimHandle, "run", run_and_record)

    def set_variables(self, file: str = ".env", **values: str) -> None:
        self.folder.mkdir(exist_ok=True)
        (self.folder / file).write_text("".join(f"{name}={value}\n" for name, value in values.items()))

    def refused(self) -> str:
        before = self.shell.ok("app", "releases", "shop", "--json")
        output = self.run(1, "deploy")
        assert self.shell.ok("app", "releases", "shop", "--json") == before
        return output

    @contextmanager
    def acting_as(self, *role: str) -> Iterator[None]:
        token = self.shell.ok("access", "grant", role[0], "--role", *role, "--token").strip()
        self.shell.relay = lambda verb, args: self.shell.send(FromToken(token, "10.0.0.8", Command(verb, args)))
        yield
        self.shell.relay = self.shell.ask


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    monkeypatch.setenv("ARGOSY_COMPOSE", str(docker_compose.program()))
    with World(1, Faults()) as world:
        stage = VolumeSite(world, is_enabled=False, before=lambda fleet: setattr(fleet, "has_engines", True))
        with in_front_of(stage.fleet) as shell:
            yield Site(shell, tmp_path / "shop", monkeypatch)


# -- private values ---------------------------------------------------------------------------------------


def test_a_client_of_the_previous_release_can_read_the_files_that_it_must_replace_for_a_downgrade(shop: Site) -> None:
    def text_for(version: str) -> str:
        return shop.shell.fleet.do("app.deployed", name="shop", client_version=version)["texts"]["shop-web.service"]

    shop.write(web={"environment": PASSED})
    shop.set_variables(STRIPE_SK=STRIPE, SMTP_LOGIN="mailer")
    shop.deploy()
    assert "type=values" in text_for(VERSION) and "type=values" in text_for("")
    assert "type=values" not in text_for("0.11.0") and "MODE=as-written" in text_for("0.11.0")


def test_the_container_gets_what_a_reader_does_not_see_and_the_plan_names_changes(shop: Site) -> None:
    shop.write(web={"environment": PASSED, "command": ["serve", "--stripe", "${STRIPE_SK}"]})
    shop.set_variables(STRIPE_SK=STRIPE, SMTP_LOGIN="mailer")
    shop.deploy()
    assert {f"STRIPE_SK={STRIPE}", "SMTP_LOGIN=mailer", "MODE=as-written"} <= set(shop.created["Env"])
    assert shop.created["Cmd"] == ["serve", "--stripe", STRIPE]
    with shop.acting_as("reader"):
        seen = shop.shell.ok("unit", "cat", "shop-web")
    assert "MODE=as-written" in seen and STRIPE not in seen and "mailer" not in seen
    assert "nothing to change" in shop.deploy()

    shop.set_variables(STRIPE_SK=STRIPE, SMTP_LOGIN="postman")
    for said in (shop.shell.run("app", "plan", shop.folder).output, shop.deploy()):
        assert "web: environment SMTP_LOGIN changed\n" in said and "postman" not in said
    assert "SMTP_LOGIN=postman" in shop.created["Env"]
    shop.shell.ok("app", "rollback", "shop")
    assert "SMTP_LOGIN=mailer" in shop.created["Env"]


@pytest.mark.parametrize(
    ("dump", "stored"),
    [
        ('export --as=${STRIPE_SK} "to ${STRIPE_SK}x"', 'export --as=${STRIPE_SK} "to ${STRIPE_SK}x"'),
        ("export '${STRIPE_SK}'", f"export '{STRIPE}'"),
        ("export ${ELSEWHERE}", "export not-of-the-container"),
    ],
    ids=["expanded", "quoted", "unknown"],
)
def test_a_dump_reads_a_private_value_from_its_container_where_a_shell_can(shop: Site, dump: str, stored: str) -> None:
    shop.write(web={"environment": PASSED, "volumes": ["rows:/rows"], "x-argosy": {"dump": dump}})
    shop.set_variables(STRIPE_SK=STRIPE, SMTP_LOGIN="mailer", ELSEWHERE="not-of-the-container")
    shop.deploy()
    spec, _ = parser.load("shop-web.service", marked(shop.shell.ok("unit", "cat", "shop-web")))
    assert spec.dump_command == ("/bin/sh", "-c", stored)


def test_a_reader_cannot_test_a_guess_with_a_plan(shop: Site) -> None:
    shop.write(web={"environment": PASSED})
    shop.set_variables(STRIPE_SK=STRIPE, SMTP_LOGIN="mailer")
    shop.deploy()
    sent = {}

    def record(verb: str, args: dict[str, Any]) -> Any:
        sent[verb] = args
        return shop.shell.ask(verb, args)

    shop.shell.relay = record
    shop.set_variables(STRIPE_SK=STRIPE, SMTP_LOGIN="a-guess")
    shop.shell.run("app", "plan", shop.folder)
    assert shop.shell.ask("app.plan", sent["app.plan"])["summary"][0]["details"] == ["environment SMTP_LOGIN changed"]
    with shop.acting_as("reader"):
        assert shop.shell.relay("app.plan", sent["app.plan"])["summary"][0]["details"] == [
            "secret web.private-env changed"
        ]


def test_a_clone_and_a_converted_project_have_the_values(shop: Site, tmp_path: Path) -> None:
    shop.write(web={"environment": PASSED})
    shop.set_variables(STRIPE_SK=STRIPE, SMTP_LOGIN="mailer")
    shop.deploy()
    shop.shell.ok("app", "convert", shop.folder, "--out", tmp_path / "units")
    for words in (("clone", "shop", "trial"), ("deploy", tmp_path / "units", "--name", "converted")):
        shop.created = {}
        shop.shell.ok("app", *words)
        assert f"STRIPE_SK={STRIPE}" in shop.created["Env"]


def test_an_operator_changes_the_variables_of_a_service_that_is_not_confined(shop: Site) -> None:
    web = {"env_file": "web.env", "annotations": {"team": "shop"}}
    shop.write(web=web)
    shop.set_variables("web.env")
    shop.deploy()
    with shop.acting_as("operator", "--app", "shop"):
        for values in ({"A": "1"}, {"A": "2", "B": "3"}, {}):
            shop.set_variables("web.env", **values)
            assert "web: environment A" in shop.deploy()
            assert {entry for entry in shop.created["Env"] if entry[1] == "="} == set(map("=".join, values.items()))
        shop.write(web=web | {"user": "5"})
        assert "only administrators can change User=" in shop.refused()


@pytest.mark.parametrize("secret", ["shop.db.private-env", "blog.web.private-env", "shop.password"])
def test_an_operator_cannot_give_a_service_the_values_of_another(secret: str) -> None:
    stored = "[X-Argosy]\nApplication=shop\n[Container]\nImage=app:1\n"
    line = "Secret={},type=values,target=ARGOSY_ENV\n"
    check_change("shop-web.service", marked(stored), marked(stored + line.format("shop.web.private-env")))
    with pytest.raises(Forbidden, match="only administrators can change Secret="):
        check_change("shop-web.service", marked(stored), marked(stored + line.format(secret)))


def test_private_values_take_no_room_from_other_secrets(shop: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("argosy.control.handlers.security.secrets.SECRETS_LIMIT", replace(SECRETS_LIMIT, most=2))
    services = {name: {"env_file": "all.env", "environment": {"DB_PASSWORD": "swordfish"}} for name in ("a", "b")}
    shop.write(**services)
    shop.set_variables("all.env", **{f"V{number}": f"v{number}" for number in range(600)})
    shop.deploy()
    assert "V599=v599" in shop.created["Env"]


def test_the_doctor_finds_a_memory_setting_among_the_private_values(shop: Site) -> None:
    shop.write(web={"env_file": "web.env", "mem_limit": "512m"})
    shop.set_variables("web.env", JAVA_OPTS="-Xmx2g")
    shop.deploy()
    problems = json.loads(shop.shell.run("doctor", "--json").stdout)["problems"]
    assert any("-Xmx" in json.dumps(problem) for problem in problems)


# -- unset variables --------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "service",
    [
        {"environment": {"ADMIN_PASSWORD": "${PW}"}},
        {"environment": ["PW"]},
        {"environment": {"DATABASE_URL": "postgres://shop:${PW}@db/shop"}},
        {"environment": {"BASIC_AUTH": "admin:${PW}"}},
        {"env_file": "web.env"},
        {"command": "redis-server --requirepass ${PW} --appendonly yes"},
    ],
    ids=["variable", "passed-on", "url", "part", "env-file", "command"],
)
def test_an_unset_variable_does_not_empty_a_live_password(shop: Site, service: dict[str, Any]) -> None:
    shop.write(web=service)
    shop.set_variables("web.env", API_TOKEN="${PW}")
    shop.set_variables(PW="example-7781")
    shop.deploy()
    shop.set_variables()
    assert "the variable PW has no value, which would empty" in shop.refused()
    shop.set_variables(PW="another-7782")
    shop.deploy()
    shop.set_variables()
    shop.deploy("--accept", "unset-variable:PW")
    assert "nothing to change" in shop.deploy()


@pytest.mark.parametrize(
    "environment",
    [{"ADMIN_PASSWORD": "${PW:-DEFAULT}"}, {"DATABASE_URL": "postgres://${NAME:-shop}:${PW-DEFAULT}@db/shop"}],
    ids=["variable", "url"],
)
def test_an_unset_variable_does_not_reset_a_live_password_to_its_default(
    shop: Site, environment: dict[str, str]
) -> None:
    def write(default: str) -> None:
        shop.write(web={"environment": {name: text.replace("DEFAULT", default) for name, text in environment.items()}})

    write("first-default")
    shop.deploy()
    write("changeme")
    shop.deploy()
    for password in ("example-7781", "another-7782"):
        shop.set_variables(PW=password)
        shop.deploy()
    shop.set_variables()
    assert "the variable PW has no value, which would reset the password in" in shop.refused()
    shop.deploy("--accept", "unset-variable:PW")
    assert "nothing to change" in shop.deploy()


def test_a_missing_optional_file_does_not_remove_a_live_password(shop: Site) -> None:
    shop.write(web={"env_file": [{"path": "web.env", "required": False}]})
    shop.set_variables("web.env", API_TOKEN="example-7781")
    shop.deploy()
    (shop.folder / "web.env").unlink()
    assert "the file web.env is missing, which would empty the password in API_TOKEN of web" in shop.refused()


def test_what_is_empty_on_purpose_or_was_never_set_deploys(shop: Site) -> None:
    variables = {"A_PASSWORD": "${A}", "B_PASSWORD": "${B:-}", "C_PASSWORD": "${NEVER}", "COLOUR": "${COLOUR}"}
    shop.write(web={"environment": variables | {"D_SECRET": "${D}${EXTRA_SECRET}"}})
    shop.set_variables(A="first-one", B="second-one", D="third-one", COLOUR="blue")
    shop.deploy()
    shop.set_variables(A="", D="a-new-one")
    shop.deploy()
    assert {"A_PASSWORD=", "B_PASSWORD=", "COLOUR=", "D_SECRET=a-new-one"} <= set(shop.created["Env"])


def test_a_variable_without_a_value_does_not_widen_a_grant(shop: Site) -> None:
    shop.write(web={"x-argosy": {"keys": ["/tenants/${STAGE} write", "/logs/${PART:-} read"]}})
    shop.set_variables(STAGE="blue", PART="web")
    shop.deploy()
    for values in ({}, {"STAGE": ""}):
        shop.set_variables(PART="web", **values)
        assert "the variable STAGE has no value, which would widen the keys of web to /tenants/." in shop.refused()
    shop.set_variables(STAGE="green")
    shop.deploy()


# -- an empty user ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("before", "image_uid", "is_told"), [("", 1000, True), ("5:5", 0, True), ("", 0, False)], ids=str
)
def test_a_live_service_becomes_root_only_with_consent(
    shop: Site, monkeypatch: pytest.MonkeyPatch, before: str, image_uid: int, is_told: bool
) -> None:
    monkeypatch.setattr("argosy.cli.images.volumes._ask", lambda *_: Declared(account=Account(image_uid, image_uid)))
    shop.write(web={"user": before})
    shop.deploy()
    shop.write(web={"user": "${OWN_UID}:${OWN_GID}"})
    if is_told:
        assert "would become root" in shop.refused()
    assert "runs as root, as under Compose" in shop.deploy(*(["--accept", "root-user:web"] if is_told else []))
    assert shop.created["User"] == "0"
    assert "nothing to change" in shop.deploy()
