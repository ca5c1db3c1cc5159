"""Values reach the container as they would under Compose, and passwords stay out of unit files."""

from __future__ import annotations

import random
from typing import Any

import pytest

from ..container.requests import start
from .projects import HOME, created, lines, notes, project, refusal, spec

PIECES = (*" \t\n\r\"'\\$%;#={}é\xa0\u2028\ufeff\x1b\U000e0001", "$$", "${A}", "$A", "%n", "%%", "\\n", "a", "\\\n")
PASSWORD = "hunter2-Xy"


def test_any_text_arrives_unchanged() -> None:
    chance = random.Random(38)

    def text() -> str:
        return "".join(chance.choices(PIECES, k=chance.randrange(5)))

    for _ in range(25):
        command, entrypoint, test = ([text() for _ in range(6)] for _ in range(3))
        environment = {name: text() for name in ("A", "b.c", "PATH", "DB_PASSWORD", "a.password")}
        labels = {"note": text(), "api.token": text()}
        service = {"command": command, "entrypoint": entrypoint, "environment": environment, "labels": labels}
        create = created(project({"web": service | {"healthcheck": {"test": ["CMD", *test]}}}))
        assert (create["Cmd"], create["Entrypoint"]) == (command, entrypoint)
        assert create["Healthcheck"]["Test"] == ["CMD", *test]
        assert sorted(create["Env"]) == sorted(f"{name}={value}" for name, value in environment.items())
        assert labels.items() <= create["Labels"].items()


def test_what_is_not_set_stays_the_images() -> None:
    create = created(project({"web": {"command": None, "entrypoint": None, "environment": {"A": None, "B": ""}}}))
    assert create["Env"] == ["B="]
    assert not {"Cmd", "Entrypoint", "Healthcheck"} & create.keys()
    assert created(project({"web": {"entrypoint": [], "command": ["a"]}}))["Entrypoint"] == [""]


@pytest.mark.parametrize(
    "service",
    [
        {"environment": {"MYSQL_ROOT_PASSWORD": PASSWORD}},
        {"environment": {"DBPASS": PASSWORD, "OTHER": f"x{PASSWORD}x"}},
        {"environment": {"tinybird__adminToken": PASSWORD}},
        {"environment": {"SECRET_KEY_BASE": f"{PASSWORD}\n"}},
        {"environment": {"spring.datasource.password": PASSWORD}},
        {"environment": {"DATABASE_URL": f"postgres://me:{PASSWORD}@db/shop"}},
        {"environment": {"CACHE": f"redis://:a@{PASSWORD}@cache"}},
        {"environment": {"DB": f"me:{PASSWORD}@tcp(db:3306)/shop"}},
        {"environment": {"DB": f"Server=db;User Id=sa;Password={PASSWORD};"}},
        {"environment": {"CONFIG": f"rails['smtp_password'] = '{PASSWORD}'\n"}},
        {"environment": {"CONFIG": f'{{"password": "{PASSWORD}"}}'}},
        {"environment": {"JAVA_OPTS": f"-Xmx1g -Ddb.password={PASSWORD}"}},
        {"command": ["redis-server", "--requirepass", f"a {PASSWORD}"]},
        {"command": ["serve", f"--db-password=a {PASSWORD}"]},
        {"command": ["sh", "-c", f"redis-server --requirepass '{PASSWORD}' --save 60"]},
        {"entrypoint": ["sh", "-c", f"PGPASSWORD={PASSWORD} psql"]},
        {"entrypoint": ["migrate", "-database", f"mysql://me:{PASSWORD}@db"]},
        {"command": ["mc", "alias", "set", "s3", "me", PASSWORD], "environment": {"MINIO_ROOT_PASSWORD": PASSWORD}},
        {"healthcheck": {"test": ["CMD", "mysqladmin", "ping", f"-p{PASSWORD}"]}},
        {"healthcheck": {"test": ["CMD", "redis-cli", "-a", PASSWORD, "ping"]}},
        {"healthcheck": {"test": ["CMD-SHELL", f"sqlcmd -U sa -P {PASSWORD} -Q 'SELECT 1'"]}},
        {"healthcheck": {"test": ["CMD-SHELL", f'curl -H "Authorization: Bearer {PASSWORD}" localhost']}},
        {"labels": {"traefik.http.middlewares.a.basicauth.users": f"me:{PASSWORD}"}},
    ],
)
def test_passwords_become_secrets(service: dict[str, Any]) -> None:
    found = project({"web": service})
    assert PASSWORD not in "".join(found.files.values()) + notes(found)
    assert "secret" in notes(found)
    create = created(found)
    assert sorted(create["Env"]) == sorted(f"{key}={value}" for key, value in service.get("environment", {}).items())
    assert (create.get("Cmd"), create.get("Entrypoint")) == (service.get("command"), service.get("entrypoint"))
    assert create.get("Healthcheck", {}).get("Test") == service.get("healthcheck", {}).get("test")
    assert service.get("labels", {}).items() <= create["Labels"].items()


def test_what_only_mentions_a_password_stays_readable() -> None:
    environment = {"DB_PASSWORD_FILE": "/run/secrets/db", "ALLOW_EMPTY_PASSWORD": "yes", "TOKEN_TTL": "60", "PASS": ""}
    test = ["CMD-SHELL", 'mysqladmin ping -p$DB_PASSWORD --password="$(cat /run/secrets/db)"']
    assert not project({"web": {"environment": environment, "healthcheck": {"test": test}}}).secrets


def test_a_users_name_is_not_hidden_because_it_is_also_the_password() -> None:
    found = project({"web": {"environment": {"DB_USER": "gitea", "DB_PASSWORD": "gitea"}}})
    assert {"Environment=DB_USER=gitea", "Secret=web-db-password,type=env,target=DB_PASSWORD"} <= lines(found)


def test_secrets_and_configs() -> None:
    secrets = {"db": {"file": f"{HOME}/db.txt"}, "api": {"environment": "TOKEN"}, "tls": {"external": True}}
    configs = {"inline": {"content": "a $b"}, "site": {"file": f"{HOME}/site.conf"}}
    service = {
        "secrets": [{"source": "db"}, {"source": "api", "target": "t", "uid": "7", "mode": "0400"}, {"source": "tls"}],
        "configs": [{"source": "inline", "mode": 0o440}, {"source": "site", "target": "/etc/site.conf"}],
    }
    found = project({"web": service}, {"db.txt": b"\xff\n", "site.conf": b""}, secrets=secrets, configs=configs)
    files = start(spec(found), **found.secrets, tls=b"key").secrets
    assert [(one.target, one.uid, one.mode, value) for one, value in files] == [
        ("/run/secrets/db", 0, 0o444, b"\xff\n"),
        ("/run/secrets/t", 7, 0o400, b"t0ken"),
        ("/run/secrets/tls", 0, 0o444, b"key"),
        ("/inline", 0, 0o440, b"a $b"),
    ]
    assert "File=./site.conf,target=/etc/site.conf" in lines(found)
    assert "argosy secret set shop.tls" in notes(found)


def test_the_empty_file_of_a_secret_is_shipped() -> None:
    found = project({"web": {"secrets": [{"source": "a"}]}}, {"a": b""}, secrets={"a": {"file": f"{HOME}/a"}})
    assert "File=./a,target=/run/secrets/a" in lines(found) and "./a is empty" in notes(found)


def test_secrets_without_a_value_are_refused() -> None:
    secrets = {"a": {"file": f"{HOME}/a"}, "b": {"environment": "UNSET"}, "c": {"content": ""}}
    assert refusal({"web": {"secrets": [{"source": key} for key in secrets]}}, secrets=secrets) == (
        "compose.yaml: secrets.a: the file ./a is missing\n"
        "compose.yaml: secrets.b: the variable UNSET is not set\n"
        "compose.yaml: secrets.c: is empty: a secret must have 1 to 512000 bytes"
    )


def test_an_inline_config_is_copied_unless_the_container_is_read_only_or_a_machine_too_old() -> None:
    service = {"configs": [{"source": "inline", "target": "/etc/my app.conf"}]}
    configs = {"inline": {"content": "a"}}
    found = project({"web": service, "locked": service | {"read_only": True}}, configs=configs)
    assert start(spec(found), **found.secrets).preparation.copied == ("/etc/my app.conf",)
    assert not start(spec(found, "locked"), **found.secrets).preparation.copied
    assert "CopySecret" not in project({"web": service}, is_upgraded=False, configs=configs).files["web.container"]


def test_only_the_limits_that_a_health_check_omits_are_left_to_the_image() -> None:
    found = project({"web": {"healthcheck": {"test": ["CMD", "true"], "retries": 3}}})
    assert start(spec(found)).preparation.health_defaults == ("Timeout",)
