"""The keys that commands print with ``--json``, and the paths of actors.

Commands assemble much of their output without a declared type, so they are run, against a simulated cluster.
"""

from __future__ import annotations

import json
import os
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest import mock

import pytest

from argosy.cli.units.log_reader import Line
from argosy_core.rules.rebuild.catalog import CLUSTER_STATE
from kernel.ports.backups import Snapshot
from transport import ca, tls
from transport.identity import IdentityFolder

from ..image_archives import write_archive
from ..outside import pki
from ..sim.acme import add_issuers
from ..sim.images.yard import Disk, SimEngine, SimImages
from ..sim.ingress.edge import add_proxies
from ..sim.notify.senders import add_senders
from ..sim.shell import Shell, open_shell
from ..sim.slots import Publisher
from ..sim.storage.servers import SimCeph
from .commands import walk

_SERVICE = "[Service]\nExecStart=/bin/serve {}\n"
_WEB = "ExecReload=/bin/reload\n[X-Argosy]\nPort=http\nUpdate=parallel 2, monitor 1s\n"
FILES = {
    "settings.yaml": "cluster: {stall-grace: 70s}\napplications: {later: {}}\n",
    "web@.service": _SERVICE.format(1) + _WEB,
    "next/web@.service": _SERVICE.format(2) + _WEB,
    "db.service": _SERVICE.format(1) + "StateDirectory=db\n[X-Argosy]\nAffinity=zone=a\n",
    "shop.service": _SERVICE.format(1) + "[X-Argosy]\nRoute=shop.test\nRoute=own.test\n",
    "blog/db.service": _SERVICE.format(1) + "[X-Argosy]\nUpdate=monitor 0s\n",
    "next/blog/db.service": _SERVICE.format(2) + "[X-Argosy]\nUpdate=monitor 0s\n",
    "box/db.container": "[Container]\nImage=x:1\nPull=never\nNetwork=none\n[X-Argosy]\nUpdate=monitor 0s\n",
    "site/web.service": _SERVICE.format(1) + "[X-Argosy]\nRoute=site.test\nUpdate=monitor 0s\n",
    "app/job.service": _SERVICE.format(1),
    "unplaced.service": _SERVICE.format(1) + "[X-Fleet]\nMachineMetadata=zone=none\n",
    "invalid.service": "[Service]\nExecStrat=/bin/serve\n",
    "tree/file": "content",
}
#: Run in this order, each with ``--json`` if it has that flag.  After ``!`` the command fails, and prints its answer.
#: ``{key}`` is the value of that key in an earlier answer.
SCRIPT = """
machine metadata m1 zone=a
unit verify web@.service
! unit verify invalid.service
unit submit web@.service db.service unplaced.service
unit load web@1
unit start web@1 db
unit start unplaced --no-block
unit why unplaced
unit scale web@ 2
unit reload web@1
unit restart web@1
unit list
unit files
unit status web@1
unit history web@1
unit update next/web@.service
unit versions web@
unit rollback web@
unit rollout web@
! unit plan app
unit apply app --yes
unit stop job
unit unload job
unit destroy job
! app plan blog
app deploy blog
app deploy next/blog
app rollback blog
app list
app status blog
app releases blog
app restart blog
app stop blog
app start blog
app scale blog db=1
app remove blog
app deploy box
app clone box trial
app remove trial
app update box --check
app update box --every weekly
app update box
app rehearsals box
app remove box
machine retire m3 --dry-run
machine drain m3
machine undrain m3
cluster rebalance
cluster operations
secret set restic-password
secret list
secret rotate
registry login localhost --username ci --password-stdin --no-check
registry list
volume list
volume show /var/lib/db
volume backups /var/lib/db /backups
volume move /var/lib/db m2
volume move /var/lib/db m3 --no-block
volume cancel /var/lib/db
volume restore /var/lib/db /backups --overwrite
unit unload db
volume forget /var/lib/db
kv put /key value
kv get /key
kv ls /
kv watch /key --revision 1 --count 1
kv del /key
lock set-max 1
lock allow m1
lock acquire m1 --reason test
! lock acquire m2
lock status
lock queue --group busy
lock release m1 --force
lock history
machine list
machine show m1
machine updates
machine reboot --cancel
network enable
network status
network check
storage enable
storage status
storage configure --sync
storage spread machines
unit start db
volume replicate /var/lib/db
volume resize /var/lib/db 10G
volume restore /var/lib/db /backups
volume snapshots /var/lib/db
volume snapshots /var/lib/db --delete {kept}
volume localize /var/lib/db
storage disable
storage connect --monitor 127.0.0.1 --key-file ceph.key --pool p --size 1G
storage disable
service list
image push web:1 --input image.tar
image list
image prune
cluster status
cluster voters
cluster stall-grace 60
cluster name production
cluster name --remove
cluster metrics on --allow 192.0.2.7
cluster metrics off
cluster apply settings.yaml
cluster history
cluster format
cluster token
cluster add
cluster snapshot save snapshot
cluster snapshot restore snapshot --data-dir restored --name m1
access grant ci --token
access grant alice
access list
access log
actor list
events
top --once
! doctor --skip disks
ingress enable
unit submit shop.service
unit start shop
app deploy site
app routes site
app maintenance set site --retry-after 60
app maintenance on site
app maintenance off site
ingress list
ingress logs
certificate authority
certificate add own.pem
certificate list
certificate renew shop.test
certificate remove own.test
notify add json://127.0.0.1/hook
notify test
notify list
notify remove json
cluster backups /clusters
cluster backup /clusters --no-block
release keygen signing.key
release trust --public {key} --key signing.key
release build tree release --version 2 --sequence 2
release sign release --key signing.key
release publish release
release list
release policy
release rollout 2
release pause
release resume
release status
release halt
release rollback m1 --cancel
"""
#: Commands with ``--json`` that the simulator cannot run.
NOT_RUN = {
    **dict.fromkeys(("app backup", "app backups", "app restore"), "needs restic, run by a real unit"),
    "app previews": "needs containers on a simulated bridge; tests/sim/previews checks its keys",
    "app logs": "it prints what unit logs does",
    "cluster move-store": "needs etcd",
    "cluster rebuild": "needs restic, run by a real unit",
    "cluster recover": "needs a stopped host",
    "cluster takeover": "needs a host that restarts itself; tests/argosy/cli checks its keys",
    "cluster upgrade": "needs a machine with sshd",
    "ingress dns enable": "needs a DNS provider",
    "ingress test": "needs a floating address and a site to fetch",
    "cluster release-brake": "needs the loss of most machines",
    "machine end-grace": "needs a stalled machine",
    "machine add": "needs a machine with sshd",
    "os build": "needs Debian packages and some minutes",
    "os install": "needs a disk",
    "unit logs": "simulated units print nothing; its keys are the fields of a line",
    "volume repair": "needs a damaged file system",
}
#: Keys that come from the script, not from Argosy: they are recorded as ``*``.
_DATA = ("m1", "m2", "m3", "zone", "http", "db.service", "blog-db.service", "restic-password", "registry/localhost")
_TYPES = {str: "string", int: "number", float: "number", bool: "boolean"}


def with_json() -> set[str]:
    """The commands that have ``--json``, without the word ``argosy``."""
    found = (name for name, command in walk() if any("--json" in one.opts for one in command.params))
    return {name.removeprefix("argosy ") for name in found}


def collect() -> list[str]:
    found = []
    with open_cluster() as (shell, folder):
        for name, answer in run_script(shell, folder):
            found += (f"json {name} {key}" for key in _keys("", answer))
        paths = (row["path"].split("/")[1:] for row in shell.ask("actor.list", {}))
        found += (f"actor {first}{'/NAME' if rest else ''}" for first, *rest in paths)
    found += (f"json unit logs .[].{key} any" for key in Line._fields)
    typed = {line.rpartition(" ")[0] for line in found if not line.endswith(" any")}
    return [line for line in found if line.removesuffix(" any") not in typed]


def run_script(shell: Shell, folder: Path) -> Iterator[tuple[str, Any]]:
    """Run :data:`SCRIPT`, and yield each command that has ``--json`` with its answer."""
    commands = with_json()
    values: dict[str, Any] = {}
    for line in SCRIPT.strip().splitlines():
        text = line.removeprefix("! ").format_map(values)
        name = next((name for name in commands if f"{text} ".startswith(f"{name} ")), None)
        result = shell.run(*shlex.split(text), *(["--json"] if name else []), cwd=folder, stdin=b"hunter2")
        assert bool(result.exit_code) == line.startswith("!"), f"argosy {text}: {result.output}"
        if text == "volume snapshots /var/lib/db":
            values["kept"] = json.loads(result.stdout)[-1]["snapshot"]
        if not text.endswith("--no-block") and not text.startswith("release"):  # these are caught under way
            shell.world.run(2.0 if text.startswith("volume") else 0.2)  # their cleanup takes longer
        if name:
            answer = json.loads(result.stdout)
            values.update(answer if isinstance(answer, dict) else {})
            yield name, answer


@contextmanager
def open_cluster(agents: int = 0) -> Iterator[tuple[Shell, Path]]:
    """Three voters, and a folder with :data:`FILES`; the developer's own context is out of reach."""
    with TemporaryDirectory() as name, open_shell(3, agents) as shell, pytest.MonkeyPatch.context() as patch:
        folder = Path(name)
        for path, content in FILES.items():
            (folder / path).parent.mkdir(exist_ok=True)
            (folder / path).write_text(content)
        own = pki.make("own", "own.test", days=(-20_000, 90))  # valid by the simulator's clock, too
        (folder / "own.pem").write_bytes(own.pem + own.key_pem)
        (folder / "ceph.key").write_text("A" * 40)
        add_proxies(shell.fleet, patch)
        add_issuers(shell.fleet, patch)
        add_senders(shell.fleet)
        write_archive(folder / "image.tar", [b"layer"])
        _equip(shell, folder)
        shell.fleet.repositories["/backups"] = [(Snapshot("aaaa1111", "/var/lib/db", 1.0), b"rows")]
        shell.fleet.repositories["/clusters"] = [(Snapshot("bbbb2222", CLUSTER_STATE, 1.0, cluster="old"), b"")]
        shell.fleet.data["m1"]["/var/lib/db"] = b"rows"
        shell.fleet.do("lock.acquire", group="busy", machine="m1")
        shell.fleet.command("lock.acquire", group="busy", machine="m2", wait=3600)
        kept = {key: value for key, value in os.environ.items() if not key.startswith("ARGOSY_")}
        with mock.patch.dict(os.environ, {**kept, "XDG_CONFIG_HOME": name}, clear=True):
            yield shell, folder


def _equip(shell: Shell, folder: Path) -> None:
    """Give the machines slots for releases, a network and storage, and the first one a certificate authority."""
    Publisher(shell.fleet, folder)
    SimCeph(shell.fleet)
    shell.fleet.has_engines = True
    shell.fleet.images_of = lambda machine: SimImages(machine, Disk(folder / machine.name / "images"), SimEngine())
    for machine in shell.fleet.machines:
        (folder / machine.name / "slots").mkdir(parents=True)
        machine.crash()
        machine.offset, machine.rate = 0.0, 1.0
        machine.start()
    shell.world.run(3)
    authority, key = ca.make_authority("cluster")
    tls.save(folder / "identity", ca.issue(authority, key, "m1", "machine"))
    tls.write_private(folder / "identity" / "ca.key", key)
    shell.fleet.machines[0].host.control.actor_inbox.actor.host.authority = IdentityFolder(folder / "identity")


def _keys(path: str, value: Any) -> Iterator[str]:
    """The path of each value in jq's syntax, with its type; null and what is empty show no type."""
    if value in (None, [], {}) or type(value) in _TYPES:
        yield f"{path or '.'} {_TYPES.get(type(value), 'any')}"
    elif isinstance(value, dict):
        for key, item in value.items():
            yield from _keys(f"{path}.{'*' if key in _DATA else key}", item)
    else:
        for item in value:
            yield from _keys(f"{path or '.'}[]", item)
