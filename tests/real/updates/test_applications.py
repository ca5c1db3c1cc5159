"""An application with files and secrets outlives a host of the previous version, and is restored from a snapshot."""

from __future__ import annotations

import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from argosy_core.rules.version import VERSION

from ...previous import install_previous, version_of
from ...waiting import wait_until
from ..cluster import STAYS, Cluster, alive, port_offset, run_argosy, running, signal_process
from ..membership.test_repair import host

WEB = f"""[Service]
ExecStart=/bin/sh -c 'echo $(cat ${{ARGOSY_FILES}}/app.conf ${{CREDENTIALS_DIRECTORY}}/pw); exec sleep 1000'
[X-Argosy]
File=app.conf
Secret=pw
Update=monitor 0s
{STAYS}
"""


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """Its application has two releases."""
    with running(tmp_path_factory.mktemp("applications"), 1) as made:
        (made.home / "shop/secrets").mkdir(parents=True)
        for number in (1, 2):
            for name, text in {
                "web.service": WEB,
                "app.conf": f"file-{number}\n",
                "secrets/pw": f"pw-{number}",
            }.items():
                (made.home / "shop" / name).write_text(text)
            made.ok("app", "deploy", str(made.home / "shop"))
        made.ok("secret", "rotate")
        made.ok("access", "grant", "ci", "--role", "operator", "--app", "shop", "--token")
        yield made


def shows(cluster: Cluster, line: str) -> None:
    wait_until(line, lambda: cluster.argosy("app", "logs", "shop", "--lines", "1").stdout.strip().endswith(line))


def test_a_snapshot_restores_all_releases(cluster: Cluster, tmp_path: Path) -> None:
    cluster.ok("cluster", "snapshot", "save", str(tmp_path / "snapshot"))
    (tmp_path / "key").write_text(cluster.ok("secret", "recovery-key"))
    assert b"pw-1" not in (tmp_path / "snapshot").read_bytes()
    with port_offset(1) as offset:
        where = ["--data-dir", str(tmp_path / "new"), "--name", "again", "--transport", f"127.0.0.1:{7001 + offset}"]
        where += ["--client", f"127.0.0.1:{4001 + offset}"]
        done = run_argosy(tmp_path, "cluster", "snapshot", "restore", str(tmp_path / "snapshot"), *where)
        assert "secret shop.pw: its key is missing; these units cannot start without it: shop-web" in done.stdout
        assert "shop.pw@" not in done.stdout
        again = Cluster(tmp_path, offset, 1)
        again.context = tmp_path / "new/context.toml"
        with host(tmp_path, *where):
            try:
                wait_until("the keys", lambda: not again.argosy("secret", "recover", str(tmp_path / "key")).returncode)
                shows(again, "file-2 pw-2")
                assert "nothing to change" in again.ok("app", "deploy", str(cluster.home / "shop"))
                again.ok("app", "rollback", "shop")
                shows(again, "file-1 pw-1")
            finally:
                again.argosy("app", "remove", "shop")


def test_a_host_of_the_previous_version_starts_and_damages_nothing(cluster: Cluster) -> None:
    previous = install_previous(cluster.home / "previous")
    watcher = int((cluster.dir / "up.pid").read_text())  # only the test restarts the host
    signal_process(watcher, signal.SIGKILL)
    # `local boot` of the previous version takes a zombie for the watcher
    wait_until("the watcher to be gone", lambda: not Path(f"/proc/{watcher}").exists())

    def restart(version: str, **variables: str) -> None:
        pid = cluster.host_pid("m1")
        signal_process(pid, signal.SIGTERM)
        wait_until("the host to end", lambda: not alive(pid))
        done = run_argosy(cluster.home, "local", "boot", "m1", "--dir", str(cluster.dir), **variables)
        assert done.returncode == 0, done.stderr + cluster.host_logs()
        wait_until(f"version {version}", lambda: cluster.ask("machine.list")[0]["version"] == version)

    def deploy_blog(number: int, **variables: str) -> None:
        (cluster.home / "blog").mkdir(exist_ok=True)
        text = f"[Service]\nExecStart=/bin/sleep 100{number}\n[X-Argosy]\nSecret=pw\nUpdate=monitor 0s\n{STAYS}\n"
        (cluster.home / "blog/web.service").write_text(text)
        shutil.copytree(cluster.home / "shop/secrets", cluster.home / "blog/secrets", dirs_exist_ok=True)
        done = cluster.argosy("app", "deploy", "blog", **variables)
        assert f"release {number} of blog is live" in done.stdout, done.stdout + done.stderr

    deploy_blog(1)
    deploy_blog(2, PYTHONPATH=str(previous))
    restart(version_of(previous), PYTHONPATH=str(previous))
    deploy_blog(3)
    cluster.ok("app", "remove", "blog")
    assert cluster.ask("app.status", name="shop")["release"] == 2
    cluster.submit("plain", "[Service]\nExecStart=/bin/true\nType=oneshot\n")
    cluster.start("plain")
    cluster.ok("secret", "rotate")
    assert "ci" in cluster.ok("access", "list") and "shop-web" in cluster.ok("unit", "list")
    restart(VERSION)
    cluster.ok("app", "rollback", "shop")
    shows(cluster, "file-1 pw-1")
    assert "Traceback" not in (cluster.dir / "m1/host.log").read_text()
