"""The Compose file of a generated project. Its times are about a seventh of the usual ones."""

from __future__ import annotations

from dataclasses import fields
from typing import Any, NamedTuple

from ....sim.releases.projects import Holder, Meanwhile, Migrator, Order, Project
from .images import APPLICATION, MARIADB, NAME, PASSWORD, POSTGRES

DEADLINE_S = 40
PORT = 3000
#: As with Docker's defaults, a check gives up before a migration of half a deadline ends.
_CHECK_TIMES = {"interval": "5s", "retries": 3}
_DATABASES: dict[str, dict[str, Any]] = {
    "postgres": {
        "image": POSTGRES.name,
        "environment": {"POSTGRES_USER": NAME, "POSTGRES_DB": NAME, "POSTGRES_PASSWORD": PASSWORD},
        "volumes": ["data:/var/lib/postgresql/data"],
        "healthcheck": {"test": ["CMD", "pg_isready", "--host=127.0.0.1", f"--username={NAME}"]},
    },
    "mariadb": {
        "image": MARIADB.name,
        "environment": {
            "MARIADB_USER": NAME,
            "MARIADB_DATABASE": NAME,
            "MARIADB_PASSWORD": PASSWORD,
            "MARIADB_ROOT_PASSWORD": PASSWORD,
        },
        "volumes": ["data:/var/lib/mysql"],
        "healthcheck": {"test": ["CMD", "mariadb", "--host=127.0.0.1", f"-u{NAME}", f"-p{PASSWORD}", "-e", "select 1"]},
    },
}


class Trial(NamedTuple):
    """A project with one of its databases. ``application`` is its name in Compose and in Argosy."""

    project: Project
    engine: str
    application: str

    @property
    def migration_s(self) -> float:
        return self.project.migration_s(DEADLINE_S)

    @property
    def replicas(self) -> int:
        return 2 if self.project.holder is Holder.REPLICA else 1


def compose_file(trial: Trial, version: str) -> dict[str, Any]:
    """Return the file of the version "old" or "new"."""
    project = trial.project
    web = _service(trial, "web", version) | {
        "expose": [PORT],
        "healthcheck": {"test": ["CMD", "wget", "-qO-", f"http://127.0.0.1:{PORT}/health"], **_CHECK_TIMES},
        "x-argosy": {"route": f"{trial.application}.test,tls=none"},
        "deploy": {"update_config": {"order": "start-first" if project.order is Order.START_FIRST else "stop-first"}},
    }
    if trial.replicas > 1:
        web["deploy"]["replicas"] = trial.replicas
    worker = _service(trial, "worker", version)
    services = {"db": _database(trial), "web": web, "worker": worker}
    if project.migrator is Migrator.JOB:
        services["migrate"] = _service(trial, "migrate", version) | {"restart": "no"}
        web["depends_on"]["migrate"] = {"condition": "service_completed_successfully"}
    if project.meanwhile is Meanwhile.DEPEND and project.migrator is Migrator.JOB:
        worker["depends_on"]["migrate"] = {"condition": "service_completed_successfully"}
    elif project.meanwhile is Meanwhile.DEPEND:
        worker["depends_on"]["web"] = {"condition": "service_started"}
    if project.meanwhile is Meanwhile.FAIL_CHECK:
        worker["healthcheck"] = {"test": ["CMD", "test", "-e", "/tmp/up"], **_CHECK_TIMES}
    return {"name": trial.application, "services": services, "volumes": {"data": {}}}


def _database(trial: Trial) -> dict[str, Any]:
    database = _DATABASES[trial.engine]
    return database | {
        "restart": "unless-stopped",
        "healthcheck": database["healthcheck"] | _CHECK_TIMES | {"start_period": "2m"},
        "labels": {"trial": trial.application, "role": "db"},
    }


def _service(trial: Trial, name: str, version: str) -> dict[str, Any]:
    choices = {field.name.upper(): getattr(trial.project, field.name).value for field in fields(Project)}
    return {
        "image": APPLICATION.name,
        "command": ["python3", "/shop.py", name],
        "init": True,
        "restart": "unless-stopped",
        "environment": choices
        | {"VERSION": version, "ENGINE": trial.engine, "MIGRATION_S": trial.migration_s, "DATABASE_PASSWORD": PASSWORD},
        "depends_on": {"db": {"condition": "service_healthy"}},
        "labels": {"trial": trial.application, "role": f"{version} {name}"},
    }
