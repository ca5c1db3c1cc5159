"""Edits in mounted folders, builds, names and stack files mean what they mean to Compose and Swarm."""

from __future__ import annotations

import bz2
import io
import json
import tarfile
from collections.abc import Iterator
from contextlib import closing

import pytest

from argosy.host.snapshot_source import read_source
from argosy_core.rules.compose.source import SERVICES_MAX
from argosy_core.rules.files.records import PIECES
from argosy_core.rules.unitfile import parser
from argosy_core.store.store import prefix_end

from .... import docker_compose
from ....previous import FORMAT_0_3, FORMAT_0_4
from ....waiting import wait_until
from ...network import images
from ...network.site import ENGINE, Site, missing, running_site
from ...updates.older_site import older_site
from ..project import Project

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

BOX = r"""
FROM busybox-files
RUN printf '#!/bin/sh\ntrap "exit 0" TERM\nsleep 86400 & wait\n' > /bin/idle && chmod +x /bin/idle
CMD ["idle"]
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    """A voter and an agent; the client's engine has the image ``localhost/box:1``."""
    docker_compose.program()
    with running_site(tmp_path_factory.mktemp("meanings"), 1, 1) as made:
        build_box(made)
        yield made


def build_box(site: Site) -> None:
    site.client.start_engine(ENGINE)
    with closing(site.client.engine()) as engine:
        engine.import_image_from_data(images.archive(images.MUSL), "busybox-files")
        list(engine.build(fileobj=io.BytesIO(BOX.encode()), tag="localhost/box:1", network_mode="none", rm=True))


@pytest.fixture(scope="module")
def upgraded(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Project]]:
    """Two applications that the commit in the ``indirect`` parameter has deployed, on a host of this version."""
    with older_site(tmp_path_factory.mktemp("upgraded"), request.param) as site:
        build_box(site)
        projects = {name: Project(site, name) for name in ("run-once", "earlier")}
        (projects["earlier"].folder / "data/config.php").chmod(0o600)
        for project in projects.values():
            project.deploy()
        site.upgrade()
        yield projects


def test_a_new_migration_is_applied_before_the_new_code_runs(site: Site) -> None:
    project = Project(site, "job-rerun")
    project.deploy()
    database = project.containers()["db"]
    (project.folder / "migrations/002.sql").write_text("-- two\n")
    assert "adds 002.sql" in project.deploy(EDITION="2")
    project.await_log("migrate", "applied 001.sql 002.sql")
    assert project.containers()["db"] == database


def test_edits_arrive_and_roll_back_around_what_the_service_has_written(site: Site) -> None:
    project = Project(site, "config-folder")
    config, show = project.folder / "config", "cd /app/config; for f in $(ls -A); do echo $f $(cat $f); done"
    for name in ("both", "old"):
        (config / name).write_text("first")
    project.track_files()
    project.deploy()
    project.read("app", "cd /app/config; echo service | tee both own")
    assert "nothing to change" in project.run(0, "plan")
    before = project.read("app", show)
    for name in ("app.ini", "both", "new"):
        (config / name).write_text("edited")
    (config / "old").unlink()
    plan = project.run(1, "plan")
    assert all(line in plan for line in ("replaces app.ini", "adds new", "deletes old", "conflict in both:")), plan
    assert project.read("app", show) == before
    other = "h1" if project.machines()["app"] == "h2" else "h2"
    site.ok("--timeout", "150", "volume", "move", "config-folder.config-dir", other)
    project.deploy()
    assert project.read("app", show).splitlines() == ["app.ini edited", "both service", "new edited", "own service"]
    project.read("app", "rm /app/config/both")  # the remedy that the plan names
    project.run(0, "restart")
    assert project.read("app", "cat /app/config/both") == "edited"
    project.run(0, "rollback")
    assert project.read("app", show) == before.replace("both service", "both first")


def test_the_data_of_a_local_run_replaces_no_live_data(site: Site) -> None:
    project = Project(site, "config-folder", "local-run")
    config = project.folder / "config"
    (project.folder / ".gitignore").write_text("*.json")
    (config / "users.json").write_text("real")
    project.track_files()
    project.deploy()
    (config / "users.json").unlink()
    assert "nothing to change" in project.deploy()
    for name in ("app.ini", "users.json", "page.json"):
        (config / name).write_text("local")
    assert "add page.json; replace users.json" in project.run(1, "deploy")
    project.run(0, "remove")
    assert "add page.json; replace users.json" in project.run(1, "deploy")
    project.deploy("--keep-live", "./config")
    assert project.read("app", "cd /app/config; grep '' app.ini *.json").split() == ["app.ini:local", "users.json:real"]
    assert "nothing to change" in project.deploy()


def test_a_failed_job_leaves_none_of_its_files_to_the_running_service(site: Site) -> None:
    project = Project(site, "migrated")
    project.track_files()
    project.run(1, "deploy")
    (project.folder / "code/migrate").write_text("exit 0")
    project.deploy()
    (project.folder / "code/migrate").write_text("exit 2")
    (project.folder / "code/new").write_text("untested")
    assert "was rolled back" in project.run(1, "deploy")
    wait_until("the old files", lambda: project.read("app", "cat /code/*") == "exit 0")


def test_a_failure_keeps_its_own_words_and_a_removal_leaves_nothing(site: Site) -> None:
    project = Project(site, "chatty")
    project.deploy()
    output = project.run(1, "deploy", FIRST="echo cannot find module flask; exit 3")
    assert "web_app keeps exiting with status 3" in output and ": cannot find module flask" in output, output
    assert "web_app: command changed" in project.run(0, "releases")
    with site.as_operator(), closing(site.session()) as session:
        streams = session.try_ask("app.failure-log", name="chatty")
    assert [line[1] for stream in streams for line in stream["lines"]] == ["cannot find module flask"]

    assert "failed" not in project.run(0, "stop")
    saved = project.run(0, "cp", "web_app:/data", "-")
    with tarfile.open(fileobj=io.BytesIO(saved.encode())) as archive:
        assert {member.name: member.uid for member in archive} == {"data": 70, "data/rows": 70}

    assert "localhost/chatty/" in str([image["tags"] for image in site.rows("image", "list")])
    assert "deleted secrets: chatty." in project.run(0, "remove", "--volumes", "--secrets")
    assert "localhost/chatty/" not in str([image["tags"] for image in site.rows("image", "list")])


def test_new_files_stay_until_the_service_that_has_old_ones_is_replaced(site: Site) -> None:
    project = Project(site, "migrated", "restarted")
    project.track_files()
    with (project.folder / "compose.yaml").open("a") as file:
        file.write('  old: {image: "localhost/box:1", volumes: ["./code:/code"], profiles: [old]}\n')
    (project.folder / "code/migrate").write_text("exit 0")
    project.deploy("--profile", "old")
    waiting = "until [ -e /code/go ]; do sleep 0.2; done"
    (project.folder / "code/migrate").write_text(waiting)
    project.deploy("--no-block", "--no-profile", "old")
    project.read("app", "grep until /code/migrate")
    site.ok("--timeout", "150", "unit", "restart", "restarted-old")
    assert project.read("old", "cat /code/migrate; touch /code/go") == waiting


def test_new_code_runs_although_its_folder_covers_the_image(site: Site) -> None:
    project = Project(site, "code-mount")
    project.track_files()
    project.deploy()
    (project.folder / "version").write_text("two")
    project.deploy()
    assert project.read("app", "cat /app/version") == "two"


def test_an_entrypoint_may_change_the_owner_of_a_mounted_file(site: Site) -> None:
    project = Project(site, "chown-file")
    project.deploy()
    assert project.read("app", "stat -c %u:%g /opt/app/local.ini; cat /opt/app/local.ini") == "33:33\na = 1"


def test_a_mounted_file_gets_edits_until_the_service_writes_it(site: Site) -> None:
    project, target = Project(site, "chown-file", "written-file"), "/opt/app/local.ini"
    project.track_files()

    def deploy(text: str) -> str:
        (project.folder / "local.ini").write_text(f"{text}\n")
        return project.deploy()

    deploy("first")
    project.read("app", f"echo service > {target}")
    project.run(0, "restart")
    assert project.read("app", f"stat -c %u {target}; cat {target}") == "33\nservice"
    assert f"local.ini: conflict: {project.machines()['app']} keeps" in deploy("second")
    assert project.read("app", f"cat {target}") == "service"
    project.read("app", f"echo second | tee {target}")  # the remedy that the plan names
    project.run(0, "restart")
    assert "conflict" not in deploy("third")
    assert project.read("app", f"cat {target}") == "third"


def test_a_service_is_built_from_the_new_image_of_another(site: Site) -> None:
    project = Project(site, "base-image")
    with (project.folder / "compose.yaml").open("a") as file:  # its name sorts before that of its base
        file.write("  admin: {build: {dockerfile_inline: FROM base-image-web}}\n")
    for version in ("one", "two"):
        (project.folder / "base/version").write_text(version)
        project.deploy()
        assert [project.read(service, "cat /version") for service in ("web", "admin")] == [version, version]


def test_the_engines_name_server_and_the_names_of_containers_answer(site: Site) -> None:
    project = Project(site, "names")
    project.deploy()
    for name in ("names-database-1", "database.names_default", "names-My_Cache-1.names_default", "shop-sql"):
        assert project.read("app", f"probe get {name} 80 /") == "hello"
    answers = [project.read("app", f"nslookup -type=a database. {server}") for server in ("", "127.0.0.11")]
    assert answers[0].partition("Name:")[2] == answers[1].partition("Name:")[2] != ""


def test_services_share_a_network_through_updates_and_rollbacks(site: Site) -> None:
    project = Project(site, "sidecar")
    steps: list[dict[str, str]] = [{}, {"EDITION": "2"}, {"NAME": "door"}, {"NAME": "wall", "START": "exit 3"}]
    for variables in steps:
        project.run(1, "deploy", **variables) if "START" in variables else project.deploy(**variables)
        assert project.answer("visitor", "gateway") == project.answer("gateway", "127.0.0.1") == "behind"
    assert project.read("web", "hostname") == "door"
    machine = site[int(project.machines()["web"][1:])]
    assert site.client.ok(str(images.probe()), "get", machine.address, "8090").startswith("behind")


def test_a_stack_has_swarms_templates_names_and_restarts(site: Site) -> None:
    project = Project(site, "swarm-stack")
    assert "assumed to be a Swarm stack" in project.deploy()
    machines = project.machines()
    for slot in (1, 2):
        assert project.read(f"app@{slot}", "echo $SLOT $NODE") == f"{slot} {machines[f'app@{slot}']}"

    def addresses(name: str) -> list[str]:
        return sorted(project.read("app@1", f"nslookup -type=a {name}. | sed -n 's/^Address: //p'").split())

    own = [project.read(f"app@{slot}", "hostname -i") for slot in (1, 2)]
    wait_until("both tasks", lambda: addresses("tasks.app") == addresses("tasks.swarm-stack_app") == sorted(own))
    assert addresses("swarm-stack_app") == addresses("app") != []
    assert addresses("swarm-stack-app-2") == own[1:]
    (killed,) = project.containers()["app@2"]
    last_start = site.start_of("swarm-stack-app@2")
    site[int(machines["app@2"][1:])].ok("docker", "kill", killed)
    wait_until("a new run", lambda: site.start_of("swarm-stack-app@2") != last_start)


def test_a_plan_takes_as_many_services_as_a_conversion(site: Site) -> None:
    project = Project(site, "names", "many-services")
    for count, status, text in ((SERVICES_MAX, 1, f"{SERVICES_MAX} to change"), (SERVICES_MAX + 1, 2, "services_max")):
        services = {f"s{number}": {"image": "localhost/box:1"} for number in range(count)}
        (project.folder / "compose.yaml").write_text(json.dumps({"services": services}))
        assert text in project.run(status, "plan")


def restart_of(site: Site, unit: str) -> str:
    return parser.load(f"{unit}.service", site.ok("unit", "cat", unit))[0].restart


def test_a_new_application_keeps_its_kind(site: Site) -> None:
    project = Project(site, "run-once")
    project.deploy()
    assert_keeps_kind(project, "on-failure")


@pytest.mark.parametrize(
    ("upgraded", "restart"),
    [(FORMAT_0_3, "no"), (FORMAT_0_4, "always")],
    ids=["0.3.0", "0.4.0"],
    indirect=["upgraded"],
    scope="module",
)
def test_an_application_keeps_the_kind_that_it_was_deployed_as(upgraded: dict[str, Project], restart: str) -> None:
    assert_keeps_kind(upgraded["run-once"], restart)


def assert_keeps_kind(project: Project, restart: str) -> None:
    site = project.site
    assert restart_of(site, f"{project.name}-import") == restart
    with (project.folder / "compose.yaml").open("r+") as file:
        text = file.read().replace("services:", "services:\n  web: {image: 'localhost/box:1', restart: always}")
        file.seek(0)
        file.write(text)
    assert "because it was deployed that way before" in project.deploy()
    assert restart_of(site, f"{project.name}-import") == restart
    site.ok("app", "remove", project.name)


@pytest.mark.parametrize(
    ("upgraded", "at_first"),
    [(FORMAT_0_3, "OnPartition: while all its volumes are local, it keeps running"), (FORMAT_0_4, "nothing to change")],
    ids=["0.3.0", "0.4.0"],
    indirect=["upgraded"],
    scope="module",
)
def test_an_operator_deploys_what_an_administrator_deployed_with_an_earlier_release(
    upgraded: dict[str, Project], at_first: str
) -> None:
    project = upgraded["earlier"]
    site, name = project.site, project.name
    context = str(site.folder / f"{name}.toml")
    site.ok("access", "grant", name, "--role", "operator", "--app", name, "--out", context)
    assert at_first in project.run(0, "deploy", ARGOSY_CONTEXT=context)
    assert "nothing to change" in project.run(0, "deploy", ARGOSY_CONTEXT=context)
    for edition in "23":
        project.run(0, "deploy", ARGOSY_CONTEXT=context, EDITION=edition)
        assert project.read("web", "echo $EDITION") == edition
    assert "translated as Argosy" not in project.deploy(EDITION="3")
    assert "StartAfter=" in site.ok("unit", "cat", f"{name}-web")
    assert "nothing to change" in project.run(0, "deploy", ARGOSY_CONTEXT=context)

    file = project.folder / "compose.yaml"
    file.write_text(file.read_text().replace('["rows:/rows"]', '["rows:/rows", "./settings.conf:/etc/settings.conf"]'))
    assert "let it change the file settings.conf" in project.run(1, "deploy", ARGOSY_CONTEXT=context)
    site.ok("app", "remove", name)


def test_a_snapshot_does_not_show_a_private_file(site: Site) -> None:
    def pieces() -> bytes:
        site.ok("cluster", "snapshot", "save", str(site.folder / "snapshot"))
        store = read_source(site.folder / "snapshot").store
        stored = [item.value for _, item in store.range(PIECES, prefix_end(PIECES))]
        return b"".join(bz2.decompress(one[one.index(b"BZh9") :]) if b"BZh9" in one else one for one in stored)

    project = Project(site, "earlier", "private")
    project.track_files()
    config = project.folder / "data/config.php"
    for marker, mode in (("PUBLIC-MARKER", 0o644), ("PRIVATE-MARKER", 0o600)):
        config.write_text(marker)
        config.chmod(mode)
        project.deploy()
        assert project.read("web", "cat /app/config.php") == marker
        assert (marker.encode() in pieces()) == (mode == 0o644)
        (site.folder / "snapshot").unlink()
    site.ok("app", "remove", "private")
