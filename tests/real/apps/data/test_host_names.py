"""RabbitMQ files its messages under its host name, and finds them again whatever happens to its container."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from pathlib import Path

import pytest

from argosy_core.rules.version import VERSION

from ....previous import FORMAT_0_7, install_previous
from ....waiting import wait_until
from ...network.machine import Machine
from ...network.site import missing
from ..billing import app
from ..differential.views import compose_on
from ..project import RELEASE_S, Project
from ..stock_images import RABBITMQ
from .backups import problems, site_with

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(bool(missing()), reason=missing())]

_AWAIT = "until amqp-declare-queue -d -q orders >/dev/null 2>&1; do sleep 1; done"
_PUBLISH = f"{_AWAIT}; seq 100 | amqp-publish --persistent --line-buffered -r orders"
_TAKE = f"{_AWAIT}; amqp-get -q orders || [ $? = 2 ]"


def run_in(machine: Machine, container: str, script: str) -> str:
    return machine.ok("docker", "exec", container, "sh", "-c", script, seconds=RELEASE_S).strip()


def take(project: Project) -> str:
    """Consume the oldest message, and return it; the result is empty if there is none."""
    return run_in(*project.site.container(f"{project.name}-queue"), _TAKE)


def host_names(project: Project) -> list[str]:
    return [project.read(service, "hostname") for service in ("queue", "worker@1", "worker@2")]


def test_a_migrated_broker_keeps_its_messages(tmp_path: Path) -> None:
    with site_with(tmp_path, RABBITMQ) as site:
        broker = Project(site, "broker")
        compose_on(site[2], broker.folder, "up", "--detach")
        run_in(site[2], "broker-queue-1", _PUBLISH)
        names = [run_in(site[2], f"broker-{name}", "hostname") for name in ("queue-1", "worker-1", "worker-2")]
        compose_on(site[2], broker.folder, "stop", "--timeout=120")

        def move() -> None:
            site.ok("--timeout=300", "volume", "move", "broker.messages", "h1")
            site.ok("--timeout=300", "machine", "drain", "h2")
            wait_until("the move", lambda: set(broker.machines().values()) == {"h1"})

        steps: dict[str, Callable[[], object]] = {
            "migration": broker.deploy,
            "restart": lambda: broker.run(0, "restart", "queue"),
            "move": move,
            "release": lambda: broker.deploy(EDITION="2"),
            "rollback": lambda: broker.run(0, "rollback"),
        }
        for what, step in steps.items():
            step()
            assert host_names(broker) == names, what
            assert take(broker), what

        trial = copy(broker)
        trial.name = "trial"
        app(site, "clone", "broker", "trial")
        assert take(trial)
        trial.run(0, "remove")

        compose_on(site[2], broker.folder, "down")
        broker.run(0, "backup", str(tmp_path / "repository"))
        broker.run(0, "remove")
        assert "host name" not in broker.deploy()
        assert take(broker)

        broker.run(0, "remove", "--volumes")
        site.ok("machine", "undrain", "h2")
        assert f"'hostname: \"{names[0]}\"'" in broker.run(1, "plan")  # Only Compose's volume is left.
        broker.run(0, "restore", str(tmp_path / "repository"))
        assert take(broker)


def test_an_upgrade_keeps_the_names_and_an_older_backup_gets_a_warning(tmp_path: Path) -> None:
    with pytest.MonkeyPatch.context() as previous:
        previous.setenv("PYTHONPATH", str(install_previous(tmp_path / "source", FORMAT_0_7)))
        with site_with(tmp_path, RABBITMQ, agents=0) as site:
            broker = Project(site, "broker")
            broker.deploy()
            run_in(*site.container("broker-queue"), _PUBLISH)
            line = f"'hostname: \"{host_names(broker)[0]}\"'"
            broker.run(0, "backup", str(tmp_path / "repository"))
            broker.run(0, "restart", "queue")
            assert not take(broker), "that version gives each container another name"
            run_in(*site.container("broker-queue"), _PUBLISH)
            names = host_names(broker)
            containers = broker.containers()

            previous.undo()
            site.kill(1)
            site.start(1)
            wait_until("the upgrade", lambda: [row.get("argosy") for row in site.rows("machine", "list")] == [VERSION])
            assert "nothing to change" in broker.deploy()
            assert broker.containers() == containers
            broker.run(0, "restart", "worker")
            assert host_names(broker) == names
            broker.run(0, "remove")
            assert "host name" not in broker.deploy()
            assert take(broker) == "1"

            assert line in broker.run(0, "restore", str(tmp_path / "repository"))
            assert line in problems(site)["volume-left/broker-queue.service"]["remedy"]
            broker.deploy(HOST_NAME=line.split('"')[1])
            assert take(broker) == "1"
            assert "volume-left/broker-queue.service" not in problems(site)
