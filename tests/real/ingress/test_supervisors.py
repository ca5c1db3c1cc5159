"""HAProxy's unit where systemd confines it, and on a host that is not root."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from argosy.cli.provision import local_cluster
from argosy_core.rules.ingress.records import UNIT

from ...waiting import PATIENCE_S, wait_until
from ..booted import ROOT, Booted, missing
from ..cluster import port_offset, run_argosy, running, signal_process
from .clients import Client, get, needs_haproxy
from .test_cluster import argosy, ports, unit_file, workers

pytestmark = [needs_haproxy]
#: It keeps only the right to read: Python may be installed in root's home.
AS_NOBODY = ("setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups")
AS_NOBODY += ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")


@pytest.mark.in_booted_machine
def test_systemd_runs_haproxy_once_debians_own_service_has_left_the_port(tmp_path: Path) -> None:
    with running(tmp_path, 1) as cluster:
        (port,) = ports(cluster)
        listens = f"defaults\n  mode http\n  timeout client 9s\nfrontend own\n  bind 127.0.0.1:{port}\n"
        Path("/etc/haproxy").mkdir()
        Path("/etc/haproxy/haproxy.cfg").write_text(listens)
        Path("/etc/systemd/system/haproxy.service.d").mkdir()
        Path("/etc/systemd/system/haproxy.service.d/no-log.conf").write_text("[Service]\nBindReadOnlyPaths=\n")
        subprocess.run(["systemctl", "start", "haproxy"], check=True)
        wait_until("the port to be taken", lambda: get(port, "any.test"))
        refusal = argosy(cluster, "ingress", "enable").stderr
        assert "Debian's own haproxy.service; run 'systemctl disable --now haproxy'" in refusal
        subprocess.run(["systemctl", "stop", "haproxy"], check=True)
        cluster.submit("shop", unit_file("shop.test,tls=none"))
        cluster.start("shop")
        wait_until("the route", lambda: get(port, "shop.test").status == 200)
        (worker,) = workers(cluster)
        assert f"/{UNIT}" in Path(f"/proc/{worker}/cgroup").read_text()
        assert "CapEff:\t0000000000000000" in Path(f"/proc/{worker}/status").read_text()
        with Client(port, "shop.test") as idle:
            idle.send()
            cluster.submit("blog", unit_file("blog.test"))
            wait_until("a reload", lambda: get(port, "blog.test").status == 308)
            assert idle.send().status == 200
        wait_until("the unit to be active", lambda: cluster.row(UNIT)["active"] == "active")
        signal_process(workers(cluster)[0], signal.SIGKILL)
        wait_until("a restart", lambda: cluster.row(UNIT)["restarts"] and get(port, "shop.test").status == 200)
        cluster.ok("ingress", "disable")
        cluster.destroy_all()


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_the_test_above_passes_where_systemd_runs_units(tmp_path: Path) -> None:
    (tmp_path / "shared").mkdir()
    booted = Booted(tmp_path, tmp_path / "shared")
    try:
        booted.start()
        words = ("-p", "no:cacheprovider", "--basetemp=/tmp/tests", "-m", "in_booted_machine")
        done = booted.run(sys.executable, "-m", "pytest", *words, str(Path(__file__).relative_to(ROOT)), timeout=600)
        assert done.returncode == 0, done.stdout + done.stderr
    finally:
        booted.end()


def test_a_user_without_root_has_an_ingress_on_a_local_cluster() -> None:
    as_user = AS_NOBODY if os.geteuid() == 0 else ()
    with tempfile.TemporaryDirectory() as name, port_offset(1) as offset:
        home, port = Path(name), local_cluster.INGRESS_HTTPS + 1 + offset
        if as_user:
            shutil.chown(home, "nobody")

        def ok(*words: str) -> str:
            done = run_argosy(home, "--timeout", str(PATIENCE_S), *words, before=as_user)
            assert done.returncode == 0, done.stderr
            return done.stdout

        for unit in ("shop", "blog"):
            (home / f"{unit}.service").write_text(unit_file(f"{unit}.test"))
        ok("up", "--machines", "1", "--port-offset", str(offset), "--detach")
        try:
            ok("ingress", "enable")
            ok("unit", "start", "./shop.service")
            authority = ok("certificate", "authority")
            wait_until("the route", lambda: get(port, "shop.test", True, authority).status == 200)
            with Client(port, "shop.test", True, authority) as idle:
                idle.send()
                ok("unit", "submit", "blog.service")
                wait_until("a reload", lambda: get(port, "blog.test", True).status == 503)
                assert idle.send().status == 200
        finally:
            ok("down")
