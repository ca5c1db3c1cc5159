"""Small applications in Node and Python that mostly share one PostgreSQL, and whose second versions start in various ways.

They consist of unit files, because a Compose file cannot shorten the deadline.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from ...waiting import wait_until
from ..network import clients
from ..network.site import Site
from . import stock_images
from .project import RELEASE_S, Project

NODE = stock_images.NODE
PYTHON = stock_images.DJANGO
DEADLINE_S = 30
#: The seconds for which a slow step of a start lasts. Both the deadline and the check allow less.
_STEP_S = 45
_COMMANDS = {NODE.name: "node /app/start.js", PYTHON.name: "python3 /app/start.py"}
_SOCKETS = "/var/run/postgresql"
_NETWORKS = {
    "own.network": "[Network]\n",
    "shared.network": "[Network]\nNetworkName=shared\n[X-Argosy]\nExternal=yes\n",
}
_PROGRAM = """
[Unit]
StartLimitIntervalSec=0
[Container]
Image={image}
Exec={command}
Environment=VERSION={version} SECONDS={seconds} PGHOST={host} PGUSER=postgres PGPASSWORD=correct-horse
RunInit=yes
Network=own.network
Network=shared.network
NetworkAlias={alias}
{container}
[Service]
Restart=always
[X-Argosy]
File=app,target=/app
Update=order {order}, monitor {monitor}s, deadline {deadline}s
{argosy}
"""
_DATABASE = """
[Container]
Image=postgres:15
Environment=POSTGRES_PASSWORD=correct-horse
{place}
Volume={sockets}:/var/run/postgresql
HealthCmd=pg_isready -h 127.0.0.1
HealthInterval=5s
HealthStartPeriod=5m
[X-Argosy]
Update=monitor 1s
"""
_OWN_PLACE = """Network=own.network
NetworkAlias=own-db
Volume=rows.volume:/var/lib/postgresql/data"""


@dataclass(frozen=True)
class Case:
    """``new`` and ``old`` are the steps of the two versions; see ``projects/starts/app``."""

    image: stock_images.Image
    new: str
    old: str = ""
    deadline: int = DEADLINE_S
    order: str = "stop-first"
    uses_unix_socket: bool = False
    #: Its database belongs to its application, so Argosy asks that what changes.
    has_own_database: bool = False
    check: str = "wget -qO- http://127.0.0.1:3000/"
    check_timeout: str = "30s"
    monitor: int = 1
    #: Another container uses the same volume and the same database.
    has_neighbor: bool = False
    has_volume: bool = True
    has_second_route: bool = False
    #: Only a proxy has a route, and the service declares no port.
    is_behind_proxy: bool = False
    #: What four visitors keep requesting once the new container runs. Nobody does if it is empty.
    path: str = ""


class Outcome(NamedTuple):
    """How the release of the second version has ended."""

    status: int
    output: str
    #: The version that runs afterwards.
    version: str
    failed_requests: list[str]


def deploy_servers(site: Site) -> None:
    """Start PostgreSQL and a log server."""
    stock_images.load(site[1].engine(), NODE, PYTHON, stock_images.POSTGRES)
    project = Project(site, "starts", "servers")
    logs = _program(Case(NODE, ""), "logs", "log_server")
    database = _database(site.folder / "sockets", "Network=shared.network\nNetworkAlias=db")
    _write(project, _NETWORKS | {"db.container": database, "logs.container": logs})
    project.deploy()


def deploy_old(site: Site, name: str, case: Case) -> Project:
    """Deploy the first version of an application, and put the second one into its folder."""
    project = Project(site, "starts", name)
    _write(project, _NETWORKS | {"data.volume": "[Volume]\n"} | _others(name, case))
    if case.has_own_database:
        database = _database(_sockets(project, case), _OWN_PLACE)
        _write(project, {"db.container": database, "rows.volume": "[Volume]\n"})
    _write(project, {"web.container": _web(project, case, "old")})
    project.deploy()
    _write(project, {"web.container": _web(project, case, "new")})
    return project


def release(site: Site, name: str, case: Case) -> Outcome:
    """Deploy both versions of an application, and then stop it."""
    project = deploy_old(site, name, case)

    def connect():
        return clients.connect(site.client.process, site[1].address, f"{name}.test")

    def visit():
        with closing(connect()) as connection:
            return clients.post(connection)

    wait_until("the site", visit)
    before = _containers(project)
    with project.start("deploy") as command:
        try:
            wait_until("the new container", lambda: _containers(project) - before or command.poll() is not None)
            with clients.Steady(connect, 4 if case.path else 0, pause_s=0.5, path=case.path) as visitors:
                output, _ = command.communicate(timeout=RELEASE_S)
        finally:
            command.kill()
    version = project.read("web", "echo $VERSION")
    project.run(0, "stop")
    return Outcome(command.returncode, output, version, visitors.failures)


def _containers(project: Project) -> set[str]:
    with closing(project.site[1].engine()) as engine:
        found = engine.containers(all=True, filters={"label": f"argosy.unit={project.name}-web.service"})
    return {container["Id"] for container in found}


def _sockets(project: Project, case: Case) -> Path:
    return project.site.folder / (f"sockets-{project.name}" if case.has_own_database else "sockets")


def _database(sockets: Path, place: str) -> str:
    sockets.mkdir()
    sockets.chmod(0o777)
    return _DATABASE.format(sockets=sockets, place=place)


def _web(project: Project, case: Case, version: str) -> str:
    container = ["Volume=data.volume:/data"] if case.has_volume else []
    routes = []
    if case.uses_unix_socket:
        container.append(f"Volume={_sockets(project, case)}:{_SOCKETS}:ro")
    if case.check:
        container += [
            f"HealthCmd={case.check}",
            "HealthInterval=3s",
            "HealthRetries=5",
            f"HealthTimeout={case.check_timeout}",
        ]
    if not case.is_behind_proxy:
        container.append("ExposeHostPort=3000")
        routes.append(f"Route={project.name}.test,port=3000,tls=none")
    if case.has_second_route:
        container.append("ExposeHostPort=3001")
        routes.append(f"Route=setup.{project.name}.test,port=3001,tls=none")
    return _program(case, "web", getattr(case, version), version, "\n".join(container), "\n".join(routes))


def _others(name: str, case: Case) -> dict[str, str]:
    files = {}
    if case.has_neighbor:
        files["neighbor.container"] = _program(case, "neighbor", "neighbor", container="Volume=data.volume:/data")
    if case.is_behind_proxy:
        route = f"Route={name}.test,port=3000,tls=none"
        argosy = f"{route}\nStartAfter=web.service"
        files["gate.container"] = _program(case, "gate", "proxy", container="ExposeHostPort=3000", argosy=argosy)
    return files


def _program(case: Case, alias: str, steps: str, version: str = "old", container: str = "", argosy: str = "") -> str:
    host = "own-db" if case.has_own_database else "db"
    return _PROGRAM.format(
        image=case.image.name,
        command=f"{_COMMANDS[case.image.name]} {steps}",
        version=version,
        seconds=_STEP_S,
        host=_SOCKETS if case.uses_unix_socket else host,
        alias=alias,
        container=container,
        order=case.order,
        monitor=case.monitor if version == "new" else 1,
        deadline=case.deadline if version == "new" else 300,
        argosy=argosy,
    )


def _write(project: Project, files: dict[str, str]) -> None:
    for name, text in files.items():
        (project.folder / name).write_text(text)
