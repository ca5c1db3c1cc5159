"""The commands that ``doctor`` prints take the README's application to a clean report, with real containers."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest

from argosy.cli.demo.lab.network import in_network

from ... import docker_compose
from ...outside.recipients import webhook
from ...patient import follow, readme_compose
from ...waiting import wait_until
from ..cluster import argosy_command, environment
from ..network.images import MUSL
from ..network.site import missing, running_site
from . import stock_images
from .project import RELEASE_S

pytestmark = [pytest.mark.timeout(1800), pytest.mark.skipif(bool(missing()), reason=missing())]
#: Stands in for the README's build.  The bridge and the database's port are common in published files.
WEB = f"""image: {MUSL}
    command: [sh, -c, "echo open > /www/index.html; exec httpd -f -p 8080 -h /www"]
    network_mode: bridge"""
DATABASE = f"""{stock_images.POSTGRES.name}
    ports: ["5432:5432"]"""


def test_the_printed_commands_lead_to_a_clean_report(tmp_path: Path) -> None:
    shop = tmp_path / "shop"
    shop.mkdir()
    (shop / "compose.yaml").write_text(readme_compose().replace("build: .", WEB).replace("postgres:17", DATABASE))
    (shop / ".env").write_text("DB_PASSWORD=made-up\n")
    (tmp_path / "password").write_text("made-up")
    variables = environment(
        tmp_path,
        ARGOSY_CONTEXT=str(tmp_path / "h1/context.toml"),
        ARGOSY_COMPOSE=str(docker_compose.program()),
        HOME=str(tmp_path),
        PATH=f"{Path(argosy_command()).parent}:{os.environ['PATH']}",
    )

    def run(line: str) -> str:
        line = line.replace("argosy ", f"argosy --timeout={RELEASE_S} ")
        command = site.client.command("sh", "-c", f"cd shop; {line}")
        done = subprocess.run(command, env=variables, input="", capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def accepts_connections() -> bool:
        return site.client.run("bash", "-c", f": </dev/tcp/{site[1].address}/5432").returncode == 0

    with ExitStack() as stack:
        site = stack.enter_context(running_site(tmp_path, 1, 0))
        stock_images.load(site[1].engine(), stock_images.POSTGRES)
        with in_network(site[1].process):
            hook = stack.enter_context(webhook())
        site.ok("ingress", "enable")
        run("argosy app deploy . --route web=shop.test,tls=none")
        wait_until("the database", lambda: site.inside("shop-db", "pg_isready", "-h", "127.0.0.1").returncode == 0)
        assert not accepts_connections() and site[1].run("bash", "-c", ": </dev/tcp/127.0.0.1/5432").returncode == 0
        own = {
            "PASSWORD_FILE": "../password",
            "REPOSITORY": str(tmp_path / "backups"),
            "URL": hook.url,
            "PING_URL": f"http://{hook.address}/ping",
        }
        doctor = "argosy doctor --skip quorum --skip disks"
        followed = follow(lambda: run(f"{doctor} || true"), run, shop, own)
        assert "argosy app deploy . --rehearse" in followed and run(doctor).splitlines()[-1].startswith("no problems")
        override = (shop / "compose.override.yaml").read_text()
        assert "pg_isready" in override and "wget" in override
        assert hook.posts and hook.gets and not accepts_connections()
        assert [key.stat().st_mode & 0o777 for key in tmp_path.glob("argosy-recovery-*.key")] == [0o600]
        assert run(f"curl -s --noproxy '*' -H 'Host: shop.test' http://{site[1].address}/") == "open\n"
