"""The guide for two servers, with ssh, systemd and the package.  They replace each other in turn."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from transport.context import Context

from ...waiting import wait_until
from ..recovery.pair import takeover_in_guide
from ..recovery.takeover import final_status
from . import StockSite, missing, stock_site
from .machine import StockMachine

pytestmark = [pytest.mark.timeout(1800)]

NOTE = "/var/lib/notes/note"
UNIT = """[Service]
ExecStart=/usr/bin/python3 -m http.server --directory /var/lib/notes ${PORT}
StateDirectory=notes
Restart=always

[X-Argosy]
Port=http
HealthCheck=http://:PORT/
Route=notes.test,tls=none
"""
#: Only a user with sudo logs in, and Debian's restic is out of reach, so the package's must do everything.
PREPARE = """useradd --create-home --password '*' sam
cp -a /root/.ssh /home/sam/ && chown -R sam /home/sam/.ssh && rm /root/.ssh/authorized_keys
echo 'sam ALL=(ALL) NOPASSWD:ALL' > /etc/sudoers.d/sam
dpkg-divert --no-rename --divert /usr/bin/restic.unused /usr/bin/restic
"""


@pytest.fixture
def site(tmp_path: Path) -> Iterator[StockSite]:
    if reason := missing():
        pytest.skip(reason)
    with stock_site(tmp_path, {"alpha": "trixie", "bravo": "trixie"}) as made:
        for machine in made.machines.values():
            machine.ok("sh", "-ec", PREPARE)
            machine.destination = f"sam@{machine.address}"
        yield made


def said(site: StockSite, *words: str | Path, status: int = 0) -> str:
    """Run a command on the workstation, and return all that it prints."""
    done = site.argosy(*words)
    print("$ argosy", *words, f"\n{done.stderr}{done.stdout}", flush=True)
    assert done.returncode == status, done.stderr + done.stdout
    return done.stderr + done.stdout


def served(site: StockSite, machine: StockMachine) -> str:
    return site.run("curl", "-sf", "--max-time", "30", "-HHost: notes.test", f"http://{machine.address}/note").stdout


def deploy(site: StockSite) -> None:
    (site.folder / "notes").mkdir()
    (site.folder / "notes/web.service").write_text(UNIT)
    said(site, "app", "deploy", site.folder / "notes")
    (site.folder / "password").write_text("made-up")
    said(site, "secret", "set", "restic-password", "--file", site.folder / "password")


def await_copy(site: StockSite, standby: StockMachine, text: str) -> None:
    search = ("grep", "-rqsx", "--include=note", text, "/var/lib")
    wait_until("the copy", lambda: standby.run(*search).returncode == 0, look_s=1.0)

    def is_reported() -> bool:
        copies = json.loads(site.argosy("app", "status", "notes", "--json").stdout)["standby_copies"]
        return [copy["is_up_to_date"] for copy in copies] == [True]

    wait_until("its report", is_reported, look_s=1.0)


def replace(site: StockSite, first: StockMachine, standby: StockMachine, repository: str) -> None:
    """Switch the first server off, take over, and bring it back."""
    saved, late = f"saved on {first.name}", f"late on {first.name}"
    first.write(NOTE, saved.encode())
    said(site, "app", "backup", "notes", repository, "--every", "daily")
    first.write(NOTE, late.encode())
    await_copy(site, standby, saved)
    said(site, "app", "status", "notes")
    assert first.name in said(site, *takeover_in_guide(), status=1)

    first.power_off()
    output = said(site, *takeover_in_guide())
    assert "Its copy is of" in output and "http://notes.test/" in output
    assert served(site, standby) == saved

    first.power_on()
    first.await_boot()
    exit_status = ("systemctl", "show", "--value", "--property=ExecMainStatus", "argosy")
    wait_until("its host has ended", lambda: first.ok(*exit_status).strip() == str(final_status()))
    assert "argosy machine add" in first.ok("journalctl", "--boot", "--unit=argosy")
    assert first.run("pgrep", "-f", "http.server").returncode == 1

    output = said(site, "machine", "add", first.destination)
    assert f"{first.name} is a standby" in output
    (old,) = [row for row in site.json("volume", "list") if (row["machine"], row["state"]) == (first.name, "old")]
    assert old["volume"] in output and old["volume"] in said(site, "volume", "list")
    assert first.ok("cat", f"{old['volume']}/note") == late
    assert f"{first.address}:7001" in Context.load(site.context).endpoints
    wait_until("the site, through the new standby", lambda: served(site, first) == saved)
    report = site.argosy("doctor").stdout
    assert old["volume"] in report and "late-writes" not in report, report


def test_two_servers_replace_each_other_in_turn(site: StockSite) -> None:
    alpha, bravo = site.machines.values()
    repository = f"rest:http://{site.serve_backups()}/"
    said(site, "machine", "add", "--bootstrap", "--ingress", alpha.destination)
    deploy(site)
    assert "bravo is a standby" in said(site, "machine", "add", bravo.destination)
    assert Context.load(site.context).endpoints == (f"{alpha.address}:7001", f"{bravo.address}:7001")

    replace(site, alpha, bravo, repository)
    replace(site, bravo, alpha, repository)

    for row in site.json("volume", "list"):
        if row["state"] == "old":
            said(site, "volume", "forget", "--delete", row["volume"])
            assert site.machines[row["machine"]].run("test", "-e", row["volume"]).returncode == 1
    assert served(site, alpha) == "saved on bravo"
