"""Ceph's daemons and PostgreSQL's volume as real servers run them: under systemd.  The tests share the machines."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from ...waiting import wait_until
from .. import booted
from ..standalone_ceph import install
from .booted_site import BootedSite
from .site import await_storage, missing

MISSING = booted.missing() or missing()
pytestmark = [pytest.mark.skipif(bool(MISSING), reason=MISSING)]

DATABASE = """[Service]
User=nobody
StateDirectory=db uploads
StateDirectoryMode=0700
Environment=PGDATA=/var/lib/db
ExecStartPre=/bin/sh -c 'test -e /var/lib/db/PG_VERSION || {bin}/initdb --no-sync -A trust -U root; sync -f /var/lib/db'
ExecStartPre=/bin/rm -f /var/lib/db/postmaster.pid
ExecStart={bin}/postgres -h 127.0.0.1 -k ''
KillSignal=SIGINT
KillMode=mixed
Restart=always
[X-Argosy]
VolumeStorage=/var/lib/db block size=256M sync=no
VolumeStorage=/var/lib/uploads shared size=32M
"""
LAST_STEP = """[Unit]
DefaultDependencies=no
Requires=shutdown.target umount.target
After=shutdown.target umount.target
[Service]
Type=oneshot
ExecStart=/bin/touch /off
"""


def programs() -> Path:
    return max(Path("/usr/lib/postgresql").glob("*/bin"))


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BootedSite]:
    install("postgresql")
    site = BootedSite(tmp_path_factory.mktemp("systemd"))
    try:
        site.network.open()
        site.found(3)
        site.ok("network", "enable")
        site.ok("storage", "enable", "--size=2G")
        (site.folder / "db.service").write_text(DATABASE.format(bin=programs()))
        site.ok("unit", "start", "--no-block", "./db.service")
        sql(site, "create table if not exists t(note text); copy (select 1) to '/var/lib/uploads/file'")
        yield site
    finally:
        site.stop()


def sql(site: BootedSite, query: str) -> tuple[int, str]:
    """The machine on which the database answers, and its answer."""

    def answer() -> tuple[int, str] | None:
        for number, server in site.servers.items():
            done = server.run(f"{programs()}/psql", "-qAth", "127.0.0.1", "-c", query, "postgres")
            if done.returncode == 0:
                return number, done.stdout.strip()
        return None

    return wait_until(f"an answer to {query}", answer, look_s=0.5)


def write(site: BootedSite, note: str) -> int:
    return sql(site, f"insert into t values ('{note}')")[0]


def assert_kept(site: BootedSite, note: str) -> None:
    assert sql(site, f"select distinct pg_read_file('/var/lib/uploads/file') from t where note = '{note}'")[1] == "1"


def test_daemons_and_mounts_outlive_the_host(site: BootedSite) -> None:
    server = site.servers[write(site, "restart")]
    listing = ("ps", "-o", "pid=,comm=,slice=", "-C", "ceph-mon,ceph-osd,ceph-mds,ceph-fuse")
    before = server.ok(*listing)
    assert before.count("argosy.slice") == 3
    server.ok("systemctl", "restart", "argosy")

    def locked_kib() -> int:
        host = server.show("argosy.service")["MainPID"]
        return int(server.ok("grep", "VmLck", f"/proc/{host}/status").split()[1])

    wait_until("the daemons' code is locked again", lambda: locked_kib() > 30_000)
    write(site, "restarted")
    assert server.ok(*listing) == before


def test_writes_resume_after_an_osd_has_missed_its_read_lease(site: BootedSite) -> None:
    """It stalls for longer than that lease, but too briefly to be marked down."""
    osd = site.servers[1].ok("ps", "-o", "pid=", "-C", "ceph-osd").strip()
    rados = "rados -c /var/lib/argosy/storage-servers/*/ceph.conf -p volumes"
    stall = f"kill -STOP {osd}; (sleep 6; kill -CONT {osd}) & sleep 4; {rados} bench 1 write -b 4096 -t 64"
    assert "Total writes made" in site.servers[1].ok("sh", "-c", stall)
    await_storage(site)


def test_a_shutdown_stops_the_database_before_the_storage(site: BootedSite) -> None:
    home = write(site, "shutdown")
    server = site.servers[home]
    server.ok("rm", "/etc/systemd/system/shutdown.target")
    server.submit("systemd-reboot.service", LAST_STEP)
    server.ok("systemctl", "daemon-reload")
    server.ok("systemctl", "start", "--job-mode=replace-irreversibly", "--no-block", "reboot.target")
    wait_until("the end of the shutdown", Path(f"/proc/{server.pid}/root/off").exists)
    journal = server.ok("journalctl", "--output=cat")
    log = (site.folder / f"h{home}.log").read_text().rpartition("the machine is shutting down")[2]
    site.cut_power(home)
    assert_kept(site, "shutdown")
    site.power_on(home)
    await_storage(site)
    assert "is broken" not in log and log.count("is written out and unmounted") == 2
    assert journal.rindex("database system is shut down") < journal.rindex("Got signal Terminated")


def test_the_database_survives_a_power_cut_of_its_machine_and_then_of_all(site: BootedSite) -> None:
    site.cut_power(write(site, "one"))
    write(site, "all")
    for number in list(site.servers):
        site.cut_power(number)
    for number in (1, 2, 3):
        site.power_on(number)
    assert_kept(site, "one")
    assert_kept(site, "all")
    await_storage(site)
