"""A full cluster of the previous release is upgraded under load.  The tests are the steps of one story.

The hosts are replaced one by one; ``tests/real/stock/test_upgrades.py`` covers the packages and ``cluster upgrade``.
"""

from __future__ import annotations

import json
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from unittest import mock

import pytest

from argosy_core.rules.version import VERSION

from ...outside.clouds import TOKEN
from ...outside.recipients import Webhook, webhook
from ...previous import install_previous, version_of
from ...waiting import PATIENCE_S, wait_until
from ..apps.project import RELEASE_S, Project
from ..network import clients, images
from ..network.site import Site
from ..provider import ADDRESS, ENDPOINT, Provider
from .album import argosy, prepare
from .site import await_storage, missing, storage_site

_MISSING = missing() or ("" if shutil.which("restic") else "as root: apt-get install restic")
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

#: The host name of each routed service.
ROUTES = {"web": "till.test", "admin": "admin.till.test"}
NEVER_DUE = "2099-01-01"


def _running(source: Path) -> AbstractContextManager[object]:
    """Hosts and commands that start in this context run another source tree."""
    return mock.patch.dict(os.environ, PYTHONPATH=str(source))


@pytest.fixture(scope="module")
def previous(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return install_previous(tmp_path_factory.mktemp("previous"))


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory, previous: Path) -> Iterator[Site]:
    with ExitStack() as stack:
        with _running(previous):
            site = stack.enter_context(storage_site(tmp_path_factory.mktemp("upgrade"), network="routes"))
            prepare(site)
        yield site


@pytest.fixture(scope="module")
def provider(site: Site) -> Iterator[Provider]:
    with closing(Provider({machine.name: machine for machine in site.machines.values()}, site.client)) as provider:
        yield provider


@pytest.fixture(scope="module")
def hook(site: Site) -> Iterator[Webhook]:
    with ExitStack() as stack:
        with site.as_operator():
            hook = stack.enter_context(webhook(host=site.client.address))
        yield hook


@pytest.fixture(scope="module")
def till(site: Site, previous: Path, provider: Provider, hook: Webhook) -> Project:
    """The application and the cluster's settings, all made by the previous release."""
    till = Project(site, "till", PROBE_IMAGE=images.MUSL)
    (site.folder / "token").write_text(TOKEN)
    floating = "--floating-provider=hetzner", f"--floating-address={ADDRESS}", f"--floating-endpoint={ENDPOINT}"
    with _running(previous):
        argosy(site, "ingress", "enable", *floating, "--floating-token-file=token")
        till.deploy(*(f"--route={service}={host},port=80,tls=internal" for service, host in ROUTES.items()))
        _await_commit(till)
        argosy(site, "app", "backup", "till", str(site.folder / "repository"), "--every", NEVER_DUE)
        argosy(site, "app", "update", "till", "--every", NEVER_DUE)
        site.ok("notify", "add", hook.url, "--name", "ops")
    return till


def _await_commit(till: Project) -> None:
    def count() -> int:
        return int(till.read("writer", "psql -Atc 'select count(*) from sales'"))

    before = count()
    wait_until("a new row", lambda: count() > before, look_s=1)


def _starts(till: Project) -> dict[str, str]:
    """Return the start time of each of the application's containers, by its unit and ID."""
    starts = {}
    for machine in till.site.machines.values():
        with closing(machine.engine()) as engine:
            for container in engine.containers():
                if (unit := container["Labels"].get("argosy.unit", "")).startswith("till-"):
                    starts[f"{unit} {container['Id']}"] = engine.inspect_container(container)["State"]["StartedAt"]
    return starts


@contextmanager
def _visited(till: Project) -> Iterator[None]:
    """Assert that no request to the floating address fails."""
    connect = partial(clients.connect, till.site.client.process, ADDRESS, tls=till.site.trust())
    with ExitStack() as stack:
        visitors = {
            service: stack.enter_context(clients.Steady(partial(connect, host), pause_s=0.1))
            for service, host in ROUTES.items()
        }
        yield
        for service, visitor in visitors.items():
            assert set(visitor.await_more(20)) == {service}
    assert not [failure for visitor in visitors.values() for failure in visitor.failures]
    print(f"{sum(len(visitor.answers) for visitor in visitors.values())} requests were answered")


@contextmanager
def _undisturbed(till: Project) -> Iterator[None]:
    """Assert that no request fails and no container restarts.  The writer would restart after a failed commit."""
    starts = _starts(till)
    assert len(starts) == 5
    with _visited(till):
        yield
        _await_commit(till)
    assert _starts(till) == starts


def _versions(site: Site) -> dict[str, str]:
    return {row["name"]: row["argosy"] for row in site.rows("machine", "list") if row["state"] == "ready"}


def _replace_host(site: Site, name: str, version: str) -> None:
    """Restart a host as its service manager would, and wait until it reports this version."""
    number = int(name.removeprefix("h"))
    os.kill(site.pid(number), signal.SIGTERM)
    assert site.running[number].wait(PATIENCE_S) == 0
    site.start(number)
    wait_until(f"version {version} on {name}", lambda: _versions(site).get(name) == version, look_s=1)
    await_storage(site)
    wait_until(f"{name} to have no problem", lambda: not site.json("machine", "show", name)["problems"], look_s=1)


def _critical_problems(site: Site) -> list[str]:
    report = json.loads(site.argosy("doctor", "--json").stdout)
    return [problem["summary"] for problem in report["problems"] if problem["severity"] == "critical"]


def test_the_upgrade_disturbs_nothing(site: Site, till: Project, previous: Path, hook: Webhook) -> None:
    assert set(_versions(site).values()) == {version_of(previous)}
    settings = site.ok("cluster", "export")
    assert "storage: block" in settings and settings.count(NEVER_DUE) == 2
    leader = site.json("cluster", "status")["leader"]
    with _undisturbed(till):
        for name in sorted(site.states(), key=lambda name: name == leader):
            _replace_host(site, name, VERSION)
    assert site.ok("cluster", "export") == settings
    assert not hook.titles


def test_the_previous_client_works_with_the_new_hosts(site: Site, till: Project, previous: Path) -> None:
    assert set(_versions(site).values()) == {VERSION}
    with _undisturbed(till), _running(previous):
        assert version_of(previous) in site.ok("version")
        assert not _critical_problems(site)
        assert "leader" in site.ok("cluster", "status")
        assert ROUTES["web"] in till.run(0, "status")
        assert "nothing to change" in till.deploy()


def test_deploying_the_unchanged_file_restarts_only_a_service_with_a_variable_once(site: Site, till: Project) -> None:
    """Its value becomes a secret, as the changelog says."""
    before = till.containers()
    with _visited(till):
        till.deploy()
    assert {unit for unit, ids in till.containers().items() if ids != before[unit]} == {"web@1", "web@2"}
    with _undisturbed(till):
        assert "nothing to change" in till.deploy()
        assert not _critical_problems(site)


def test_the_previous_client_deploys_a_change(till: Project, previous: Path) -> None:
    before = till.containers()
    with _visited(till), _running(previous):
        till.deploy(REVISION="2")
    assert {unit for unit, ids in till.containers().items() if ids != before[unit]} == {"web@1", "web@2"}


def test_the_stored_backup_job_and_notification_target_still_work(site: Site, till: Project, hook: Webhook) -> None:
    with _undisturbed(till):
        argosy(site, f"--timeout={RELEASE_S}", "unit", "restart", "backup.till.service")
        wait_until("a second backup", lambda: len(site.json("app", "backups", "till")) == 2, RELEASE_S, look_s=5)
    sent = len(hook.posts)
    argosy(site, "notify", "test")
    assert len(hook.posts) > sent


def test_the_hosts_of_the_address_and_the_database_can_go_back(
    site: Site, till: Project, previous: Path, provider: Provider
) -> None:
    """The writer may restart, because 0.6.0 refuses lookups for a moment while it replaces the resolver."""
    starts = {name: start for name, start in _starts(till).items() if not name.startswith("till-writer")}
    with _visited(till), _running(previous):
        for name in sorted({provider.holder, till.machines()["db"]}):
            _replace_host(site, name, version_of(previous))
        assert not _critical_problems(site)
        _await_commit(till)
    assert starts.items() <= _starts(till).items()
