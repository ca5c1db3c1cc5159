"""``systemctl reboot`` on a machine whose host runs in the service file that is shipped."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from ...waiting import PATIENCE_S, wait_until
from .. import booted, engine
from ..booted import ROOT, Booted
from ..cluster import argosy_command
from ..engine import IMAGE, EngineHere, running_engine

_MISSING = booted.missing() or engine.missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

#: Its stop takes longer than a lease, and than the host's own TimeoutStopSec=.
DB = f"""[Container]
Image={IMAGE}
Network=none
Volume=OUT:/out
StopTimeout=120
Exec=sh -c "trap 'echo db stops >>/out/log; sleep 18; echo db has stopped >>/out/log; exit' TERM; \\
  echo db runs >>/out/log; while true; do sleep 0.1; done"
[X-Argosy]
OnPartition=stop
"""
WEB = """[Unit]
After=db.service
[Service]
ExecStart=/bin/sh -c "trap 'echo web has stopped >>OUT/log; exit' TERM; echo web runs >>OUT/log; sleep 1000 & wait"
ExecStop=/bin/sh -c "ARGOSY kv get /web/web >OUT/announcement 2>&1; echo web stops >>OUT/log"
ExecStopPost=/bin/sh -c "echo web is tidied up >>OUT/log"
[X-Argosy]
Port=http
Announce=/web
OnPartition=POLICY
"""


class Server(Booted):
    """It has a network of its own, uses the test's engine, and ends its shutdown by creating the file ``off``."""

    before = ("unshare", "--net")

    def __init__(self, folder: Path, out: Path, docker: EngineHere) -> None:
        super().__init__(folder, out)
        self.docker = docker
        self.command_line = f"{argosy_command()} --context {out}/host/context.toml --timeout {PATIENCE_S}"

    def arguments(self) -> tuple[str, ...]:
        return (*super().arguments(), str(self.docker.dir))

    def argosy(self, words: str) -> str:
        done = self.run("sh", "-c", f"{self.command_line} {words}", timeout=2 * PATIENCE_S)
        if done.returncode:
            raise OSError(done.stderr)
        return done.stdout


@contextmanager
def running_server(folder: Path, out: Path, docker: EngineHere) -> Iterator[Server]:
    folder.mkdir()
    server = Server(folder, out, docker)
    start = f"{argosy_command()} start --bootstrap --name m1 --data-dir {out}/host --engine {docker.url}"
    own = f"[Unit]\nAfter=local-fs.target\n[Service]\nExecStart=\nExecStart={start}\nStandardError=append:{out}/host.log\n"
    last = "[Unit]\nDefaultDependencies=no\nRequires=shutdown.target\nAfter=shutdown.target\n"
    try:
        server.start()
        server.enter("ip", "link", "set", "lo", "up").check_returncode()
        server.enter("rm", "/etc/systemd/system/shutdown.target").check_returncode()
        server.submit("argosy.service", (ROOT / "deploy/argosy.service").read_text() + own)
        server.submit("systemd-reboot.service", f"{last}[Service]\nType=oneshot\nExecStart=/bin/touch {out}/off\n")
        server.ask("daemon-reload")
        server.ask("start", "argosy.service")
        wait_until(
            "the host", lambda: [row["state"] for row in json.loads(server.argosy("machine list --json"))] == ["ready"]
        )
        yield server
    finally:
        server.end()
        print((out / "host.log").read_text())


@pytest.mark.parametrize("policy", ["keep", "stop"])
def test_units_are_withdrawn_and_stop_in_order_in_their_own_time_and_return(tmp_path: Path, policy: str) -> None:
    with running_engine() as docker, tempfile.TemporaryDirectory() as shared:
        out, log = Path(shared), Path(shared, "log")

        def both_run() -> bool:
            return {"db runs", "web runs"} <= set(log.read_text().splitlines())

        with running_server(tmp_path / "first", out, docker) as server:
            for name, text in {"db.container": DB, "web.service": WEB.replace("POLICY", policy)}.items():
                (out / name).write_text(text.replace("OUT", shared).replace("ARGOSY", server.command_line))
            server.argosy(f"unit submit {out}/db.container {out}/web.service")
            server.argosy("unit start db web")
            wait_until("both units", both_run)
            wait_until("the announcement", lambda: server.argosy("kv get /web/web"))
            log.write_text("")
            server.enter("systemctl", "--no-wall", "reboot").check_returncode()
            wait_until("the end of the shutdown", (out / "off").exists)
            stops = ["web stops", "web has stopped", "web is tidied up", "db stops", "db has stopped"]
            assert log.read_text().splitlines() == stops
            assert "no key" in (out / "announcement").read_text()
        with running_server(tmp_path / "second", out, docker):
            wait_until("both units, which have no Restart=", both_run)
