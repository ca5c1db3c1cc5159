"""Edited releases with Docker and HAProxy: a pod's port, a password, and a path whose service did not exist yet."""

from __future__ import annotations

import os
import pty
import signal
import subprocess

import bcrypt
import pytest

from ...waiting import PATIENCE_S, wait_until
from ..cluster import argosy_command, environment
from ..network.site import Site, missing
from .data.backups import site_with
from .project import Project

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(bool(missing()), reason=missing())]


def status_of(site: Site, path: str = "/", password: str = "", port: int = 80) -> int:
    """Return the status that the site's client gets, or 0 without a connection."""
    options = ["-s", "--noproxy", "*", "-m", "120", "-o", "/dev/null", "-w", "%{http_code}", "-H", "Host: shop.test"]
    url = f"http://{site[1].address}:{port}{path}"
    return int(site.client.run("curl", *options, "-u", f"ann:{password}", url).stdout)


def set_password(site: Site, secret: str, password: str) -> None:
    (site.folder / "users").write_bytes(b"ann:" + bcrypt.hashpw(password.encode(), bcrypt.gensalt(4)))
    site.ok("secret", "set", f"shop.{secret}", "--file", "users")


def cancel_removal(site: Site) -> str:
    """Press Ctrl-C as soon as ``app remove --volumes`` counts down in a terminal, and return what it has said."""
    screen, terminal = pty.openpty()
    variables = environment(site.folder, ARGOSY_CONTEXT=str(site.folder / "h1/context.toml"))
    command = site.client.command(argosy_command(), "app", "remove", "shop", "--volumes")
    said = ""
    with subprocess.Popen(command, env=variables, stdout=terminal, stderr=terminal, start_new_session=True) as process:
        os.close(terminal)
        while "deleting in" not in said:
            said += os.read(screen, 4096).decode()
        os.killpg(process.pid, signal.SIGINT)
        while "nothing was removed" not in said:
            said += os.read(screen, 4096).decode()
        assert process.wait(PATIENCE_S)
    os.close(screen)
    return said


def test_a_rollback_and_a_restore_keep_passwords_ports_and_paths_closed(tmp_path):
    with site_with(tmp_path, agents=0) as site:
        site.ok("--timeout", "150", "ingress", "enable")
        shop = Project(site, "guarded", "shop")
        shop.deploy()
        wait_until("the published port", lambda: status_of(site, port=8080) == 200)
        shop.run(0, "backup", str(site.folder / "repository"))
        set_password(site, "guests", "guest")
        set_password(site, "staff", "boss")
        routes = (
            "--route=web=shop.test,tls=none,password-secret=guests",
            "--route=admin=shop.test/admin,tls=none,password-secret=staff",
        )
        shop.deploy("--profile=staff", *routes, EDITION="2")

        for verb in ("rollback", "restore"):
            said = shop.run(0, verb)
            assert "shop.test/admin is left out" in said
            wait_until("the site for a guest", lambda: status_of(site, password="guest") == 200)
            assert shop.read("web", "cat /data/index.html") == "1"
            assert (status_of(site), status_of(site, port=8080)) == (401, 0)
            assert status_of(site, "/admin", "guest") == 401
        assert status_of(site, "/admin", "boss") == 503

        assert "shop.data: last backup" in cancel_removal(site)
        shop.deploy("--profile=staff")
        wait_until("the path for the staff", lambda: status_of(site, "/admin", "boss") == 200)
