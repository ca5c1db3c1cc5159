"""Health checks and announcements."""

from __future__ import annotations

import signal
from pathlib import Path

from ....deploy.prometheus import free_port
from ....waiting import wait_until
from ...cluster import Cluster, signal_process
from .services import UNIT, announced, main_pid, service_file


def test_announced_while_healthy(cluster: Cluster, tmp_path: Path) -> None:
    """A unit's key exists while its check passes, and is removed when it fails or stops; ``unit start`` waits."""
    flag = tmp_path / "well"
    cluster.submit(
        "web@.service",
        service_file(
            f"ExecStart={UNIT} serve {flag}",
            own="Port=http\nAnnounce=/services/web\nWithdrawDelay=0\nHealthCheck=http://:PORT/\n"
            "HealthInterval=100ms\nHealthRetries=2\nHealthTimeout=2s",
        ),
    )
    cluster.ask("unit.start", units=["web@1"], no_block=True)
    wait_until("the process", lambda: cluster.row("web@1")["sub"] == "running")
    wait_until("the verdict", lambda: "HTTP 500" in cluster.ask("unit.why", unit="web@1")["reason"])
    assert cluster.row("web@1")["health"] == "failing"
    assert announced(cluster) == {}
    flag.touch()
    cluster.start("web@1")
    assert cluster.row("web@1")["health"] == "passing"
    port = cluster.row("web@1")["ports"]["http"]
    wait_until("the key", lambda: announced(cluster) == {"/services/web/1": f"127.0.0.1:{port}"})
    flag.unlink()
    wait_until("the key to go", lambda: announced(cluster) == {})
    assert cluster.row("web@1")["health"] == "failing"
    assert cluster.row("web@1")["active"] == "active", "an unhealthy unit is withdrawn, not killed"
    flag.touch()
    wait_until("the key to be back", lambda: announced(cluster) != {})
    cluster.ok("unit", "stop", "web@1")
    assert announced(cluster) == {}


def test_a_health_check_is_not_passed_by_a_neighbour(cluster: Cluster, tmp_path: Path) -> None:
    """The machines of this cluster share the ports of one computer: only the unit that listens is healthy."""
    port = free_port()
    flag = tmp_path / "well"
    flag.touch()
    own = f"Port=http:{port}\nHealthCheck=http://:PORT/\nHealthInterval=100ms"
    cluster.submit("web.service", service_file(f"ExecStart={UNIT} serve {flag}", own=own))
    cluster.start("web")
    cluster.submit("silent.service", service_file(f"ExecStart={UNIT} sleep", own=own))
    cluster.ask("unit.start", units=["silent"], no_block=True)
    answered = f"port {port} is answered by process {main_pid(cluster, 'web')} (python"
    wait_until("the verdict", lambda: answered in cluster.ask("unit.why", unit="silent")["reason"])
    assert "of web.service, not by this unit" in cluster.ask("unit.why", unit="silent")["reason"]
    assert (cluster.row("silent")["health"], cluster.row("web")["health"]) == ("failing", "passing")


def test_announcement_goes_with_the_process(cluster: Cluster, tmp_path: Path) -> None:
    """A unit that dies is withdrawn at once, without waiting for a check."""
    cluster.submit(
        "web@.service",
        service_file(
            f"ExecStart={UNIT} serve {tmp_path}",
            "Restart=no",
            own="Port=http\nAnnounce=/services/web\nWithdrawDelay=0\nHealthCheck=tcp://:PORT\nHealthInterval=60s",
        ),
    )
    cluster.start("web@2")
    wait_until("the key", lambda: "/services/web/2" in announced(cluster))
    signal_process(main_pid(cluster, "web@2"), signal.SIGKILL)
    wait_until("the key to go", lambda: announced(cluster) == {})


def test_exec_health_check(cluster: Cluster, tmp_path: Path) -> None:
    """The exit status of a command decides the check."""
    flag = tmp_path / "well"
    flag.touch()
    cluster.submit(
        "checked",
        service_file(
            f"ExecStart={UNIT} sleep",
            own=f"HealthCheck=exec:/usr/bin/test -e {flag}\nHealthInterval=100ms\nHealthRetries=1",
        ),
    )
    cluster.start("checked")
    assert cluster.row("checked")["health"] == "passing"
    flag.unlink()
    wait_until("the verdict", lambda: cluster.row("checked")["health"] == "failing")
