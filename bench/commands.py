"""What each command costs in a simulated cluster, and in one ten times as large.

``python -m bench.commands`` prints all figures, and the commands that were not run.
"""

from __future__ import annotations

import json
import re
import shlex
import time
from collections import defaultdict
from collections.abc import Collection
from dataclasses import asdict, dataclass
from functools import partial
from itertools import islice
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import msgspec
import pytest
from click.testing import Result

from argosy.cli.commands.deploy import POLL_S
from argosy.cli.main import cli
from argosy.cli.session import ClientSession
from tests.interface import json_output
from tests.sim.journeys import clock, project
from tests.sim.journeys.backups import ADDRESS
from tests.sim.journeys.site import Setting, open_site
from tests.sim.journeys.test_coverage import commands_of
from tests.sim.shell import Shell

from .lab import Lab
from .table import Row

#: The numbers of machines, of other applications, and of the shop's services.
SMALL = 3
LARGE = 30
_VOTERS = 3
#: Virtual seconds of a round trip to the cluster, as in :class:`Shell`, and the part of them that a site has itself.
_LINK_S = 0.05
_SITE_LINK_S = 0.01
#: Virtual seconds in which a cluster comes to rest, and in which its idle load is measured.
_REST_S = 5.0
_ROWS_SHOWN = 10
#: A key or a snapshot, which has another name in each cluster.
_GENERATED = re.compile(r"[0-9a-f]{64}|before-restore-\w+")
_OTHER = "[Service]\nExecStart=/bin/serve\nRestart=always\n[X-Argosy]\nApplication={}\nUpdate=monitor 0s\n"
#: What the script of the interface lacks: the life of a Compose application, and of the machines below it.
SHOP_SCRIPT = f"""
secret set restic-password
app convert shop --out converted
app deploy shop
app list
app logs shop
app routes shop
app stop shop
app start shop
app scale shop web1=2
app maintenance on shop
app maintenance off shop
app previews shop
app update shop --check
app backup shop {ADDRESS}
app backups shop
app clone shop trial
app remove trial --volumes --yes
app restore shop {ADDRESS} --yes
cluster backup {ADDRESS}
cluster export
cluster status
machine list
volume list
service list
unit cat shop-db.container
unit logs shop-db.container
machine drain m2
machine undrain m2
cluster rebalance --apply
machine retire m3 --yes
app remove shop --volumes --yes
notify heartbeat http://127.0.0.1/alive
secret set spare
secret delete spare
secret recovery-key
registry login localhost --username ci --password-stdin --no-check
registry logout localhost
access grant ci --token
access revoke ci
lock wait m1
ingress disable
examples examples
version
"""
#: The commands that the simulator cannot run, beyond those that the interface names.
_NOT_RUN = {
    "needs the processes or the files of a real unit": (
        "app cp, app exec, app forward, app run, unit exec, volume backup, volume dump, volume fetch"
    ),
    "starts or stops real processes": (
        "console, demo, demo-update, down, local boot, local kill, local pause, local resume, start, up"
    ),
    "runs until it is interrupted": "kv watch-exec",
    "needs a lost machine, or a lost key": "cluster remove, machine remove, release forget, secret recover",
    "is a tool for debugging": "actor ask, actor kill, actor tell",
}


@dataclass
class Cost:
    """What one command took."""

    wait_s: float = 0.0
    requests: int = 0
    bytes: int = 0
    #: of the client, all hosts and the simulator, beyond their idle load
    cpu_ms: float = 0.0

    def __str__(self) -> str:
        return f"{self.wait_s:5.1f} s {self.requests:4} requests {self.bytes / 1000:6.1f} kB {self.cpu_ms:5.0f} ms"


class Meter:
    """Notes the cost of each command that is typed into a shell."""

    def __init__(self, shell: Shell, patch: pytest.MonkeyPatch) -> None:
        self.costs: dict[str, Cost] = {}
        self._world = shell.world
        self._cost = Cost()
        self._run = shell.run
        self._try_ask = ClientSession.try_ask
        self._world.on_step = lambda: None  # The invariants would take more time than the hosts.
        patch.setattr(clock, "SLEEP_S_MIN", 0.0)
        patch.setattr(shell, "run", self._measure)
        patch.setattr(ClientSession, "try_ask", partial(self._request))
        self._world.run(_REST_S)
        cpu_before = time.process_time()
        self._world.run(_REST_S)
        self._idle_load = (time.process_time() - cpu_before) / _REST_S

    def _request(self, session: ClientSession, verb: str, timeout: float | None = None, /, **arguments: Any) -> Any:
        answer = self._try_ask(session, verb, timeout, **arguments)
        if not session.endpoint:  # The services that make backups name their machine.
            self._cost.requests += 1
            self._cost.bytes += len(msgspec.msgpack.encode([verb, arguments, answer], enc_hook=str))
        return answer

    def _measure(self, *words: str, **more: Any) -> Result:
        cost = self._cost = Cost()
        began = self._world.now
        cpu_before = time.process_time()
        result = self._run(*words, **more)
        cost.wait_s = self._world.now - began
        cost.cpu_ms = 1000 * max(0.0, time.process_time() - cpu_before - self._idle_load * cost.wait_s)
        line = _GENERATED.sub("ID", shlex.join(words).removesuffix(" --json"))
        self.costs.setdefault(line, cost)
        return result


def _add_applications(shell: Shell, count: int) -> None:
    for number in range(count):
        name = f"other{number}"
        files = [{"name": f"{name}-{service}.service", "content": _OTHER.format(name)} for service in ("db", "web")]
        shell.fleet.do("app.deploy", name=name, files=files)


def _write_shop(folder: Path, size: int) -> None:
    """Write a database and web servers that depend on it. Every third service has a volume."""
    server = {"image": project.image_of(0), "restart": "always", "healthcheck": project.CHECK}
    services: dict[str, dict[str, Any]] = {"db": dict(server)}
    for number in range(1, size):
        services[f"web{number}"] = {**server, "depends_on": ["db"], "x-argosy": {"route": [f"web{number}.test"]}}
    volumes: dict[str, object] = {}
    for name in list(services)[::3]:
        services[name]["volumes"] = [f"{name}:{project.ROWS}"]
        volumes[name] = {}
    (folder / "shop").mkdir()
    (folder / "shop" / "compose.yaml").write_text(json.dumps({"services": services, "volumes": volumes}))


def _interface_costs(size: int) -> dict[str, Cost]:
    with json_output.open_cluster(size - _VOTERS) as (shell, folder), pytest.MonkeyPatch.context() as patch:
        clock.Clock(shell.world, patch)
        patch.setattr("argosy.cli.commands.deploy.POLL_S", POLL_S)
        _add_applications(shell, size)
        meter = Meter(shell, patch)
        list(json_output.run_script(shell, folder))
        return meter.costs


def _shop_costs(size: int) -> dict[str, Cost]:
    setting = Setting(seed=1, machines=_VOTERS, agents=size - _VOTERS)
    with TemporaryDirectory() as name, open_site(Path(name), setting) as site, pytest.MonkeyPatch.context() as patch:
        # An agent may announce no other address than the one that its host has chosen.
        patch.setattr(site.containers, "_address", lambda command: command.networking.address)
        _write_shop(Path(name), size)
        site.publish(project.image_of(0))
        site.before_request = lambda _: site.world.run(_LINK_S - _SITE_LINK_S)
        _add_applications(site, size)
        meter = Meter(site, patch)
        for line in SHOP_SCRIPT.strip().splitlines():
            result = site.run(*line.split(), cwd=Path(name), stdin=b"made-up")
            if result.exit_code:
                raise RuntimeError(f"argosy {line}: {result.output}")
            site.world.run(1)
        return meter.costs


def measure() -> dict[str, tuple[Cost, Cost]]:
    """Return the costs of each command line in both clusters, beginning with the longest wait."""
    small, large = (_interface_costs(size) | _shop_costs(size) for size in (SMALL, LARGE))
    lines = sorted(small.keys() & large.keys(), key=lambda line: -max(small[line].wait_s, large[line].wait_s))
    return {line: (small[line], large[line]) for line in lines}


def not_run(lines: Collection[str]) -> dict[str, list[str]]:
    """Return the commands that none of these lines runs, by the reason."""
    reasons = {name: reason for reason, names in _NOT_RUN.items() for name in names.split(", ")}
    missing = defaultdict(list)
    for name in commands_of(cli):
        if not any(f"{line} ".startswith(f"{name} ") for line in lines):
            missing[json_output.NOT_RUN.get(name) or reasons.get(name, "no script has it")].append(name)
    return missing


def commands(_: Lab) -> list[Row]:
    """The commands that wait longest, in a simulated cluster and in one ten times as large."""
    return [
        Row(
            f"argosy {line}, with {SMALL} and {LARGE} machines",
            f"{small.wait_s:.1f} and {large.wait_s:.1f} virtual s; {small.requests} and {large.requests} requests",
            data={"small": asdict(small), "large": asdict(large)},
        )
        for line, (small, large) in islice(measure().items(), _ROWS_SHOWN)
    ]


def main() -> None:
    """Print all figures."""
    costs = measure()
    print(f"With {SMALL} and {LARGE} machines: virtual time, requests, their bytes, and CPU time")
    for line, (small, large) in costs.items():
        print(f"{line:40.40} {small} | {large}")
    for reason, names in not_run(costs).items():
        print(f"not run ({reason}): {', '.join(names)}")


if __name__ == "__main__":
    main()
