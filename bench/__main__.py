"""The command: ``python -m bench [--quick | --expect] [--only NAME]...``.

Prints one table and keeps it in ``bench/results/``.  A row that cannot be measured says why
and fails the command, as does a long turn of an event loop; one that misses its goal does not.
"""

from __future__ import annotations

import argparse
import signal
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from datetime import datetime
from typing import NoReturn

from rich.console import Console

from bench import commands, compose, earlier, facts, hollow, ingresses, table, turns
from bench.fleets import churn, compose_rows, crowd, fleet_update, hollow_rows, placing
from bench.operations import (
    backups,
    comparisons,
    installs,
    rehearsals,
    updates,
    upgrade_waves,
    upgrades,
    upload_turns,
    uploads,
)
from bench.outages import half_dead, leader_losses, losses, pulls, returns, seal, stalls
from bench.overhead import (
    actors,
    containers,
    figures,
    footprint,
    full_machine,
    idle,
    idle_server,
    installed_size,
    launches,
    lone_server,
    nft,
    shims,
    small_cluster,
    units,
)
from bench.store import (
    alone,
    container_store,
    dicts,
    failover,
    grpc_puts,
    hostile,
    kubernetes,
    large,
    locks,
    regressions,
    stores,
    v2_api,
    watches,
)

from . import defects
from .cores import rows as cores
from .deploy import code, crowded, everyday, imports, pushes, releases, single
from .deploy.daily import failover as daily_failover
from .deploy.daily import rows as daily
from .deploy.daily import whole_site
from .everyday import costs as everyday_costs
from .everyday import simulated, waits
from .held import rows as held
from .lab import BRIEF, FULL, QUICK, Effort, Lab, MissingError
from .storage import (
    clones,
    costs,
    distances,
    faults,
    links,
    migration,
    pauses,
    rebuilds,
    recoveries,
    repositories,
    restores,
    rounds,
    service,
    takeovers,
    visitors,
)
from .table import Row
from .traffic import distance, fleet, names, one_address, open_tab, power, rollouts, sign_on, speeds

Work = Callable[[Lab], list[Row]]
#: In this order: what needs quiet first, what kills last.
WORKS: dict[str, Work] = {
    "traffic-https": speeds.https,
    "traffic-sign-on": sign_on.requests_per_second,
    "traffic-distance": speeds.distance,
    "traffic-routes": speeds.routes,
    "traffic-rollout": rollouts.rollouts,
    "traffic-power": power.power_cut,
    "traffic-floating": one_address.floating,
    "traffic-provider": open_tab.power_cuts,
    "traffic-reboots": one_address.reboots,
    "traffic-drains": one_address.drains,
    "traffic-change": names.change,
    "traffic-dns": names.answers,
    "traffic-fleet": fleet.reach,
    "traffic-sites": distance.page,
    "deploy-daily-releases": daily.releases,
    "deploy-daily-volume": daily.volume,
    "deploy-daily-distance": daily.distance,
    "deploy-daily-cpu": daily.cpu,
    "deploy-daily-failover": daily_failover.failovers,
    "deploy-earlier-failover": earlier.web_failover,
    "deploy-site-releases": whole_site.releases,
    "deploy-site-machines": whole_site.machines,
    "deploy-code": code.one_line,
    "deploy-first": releases.first,
    "deploy-update": releases.update,
    "deploy-single": single.single,
    "deploy-crowded": crowded.crowded,
    "deploy-push": pushes.push,
    "deploy-everyday": everyday.everyday,
    "deploy-import-large": imports.large_files,
    "deploy-import-many": imports.many_files,
    "everyday-simulated-chain": simulated.chain,
    "everyday-simulated-restart": simulated.restart,
    "everyday-commands": everyday_costs.commands,
    "everyday-chain": waits.chain,
    "everyday-restart": waits.restart,
    "everyday-builds": waits.builds,
    "kubernetes-create": kubernetes.creating,
    "kubernetes-list": kubernetes.listing,
    "kubernetes-failover": kubernetes.failover,
    "backup-pause": backups.pause,
    "backup-postgres": backups.postgres,
    "backup-mariadb": backups.mariadb,
    "backup-sqlite": backups.sqlite,
    "backup-uploads": uploads.uploads,
    "backup-turns": upload_turns.upload_turns,
    "backup-takeover": takeovers.first_of_two,
    "rehearsal-updates": rehearsals.updates,
    "rehearsal-comparisons": comparisons.updates,
    "rehearsal-drills": rehearsals.drills,
    "storage-enable": costs.enable,
    "storage-pgbench": costs.pgbench,
    "storage-clone": clones.wordpress,
    "storage-preview": clones.preview,
    "storage-migration": migration.mediawiki,
    "storage-idle": costs.idle,
    "storage-reboots": pauses.reboots,
    "storage-power": pauses.power_cuts,
    "storage-sites-commits": distances.commits,
    "storage-sites-power": distances.power_cuts,
    "storage-sites-move": distances.changing_provider,
    "storage-links-three": links.three_members,
    "storage-links-five": links.five_members,
    "storage-earlier-writes": earlier.writes,
    "storage-earlier-power": earlier.database_failover,
    "storage-files": service.files,
    "storage-scan": service.scan,
    "storage-aging": service.aging,
    "storage-visitors": visitors.power_cuts,
    "storage-rounds": rounds.reboots,
    "storage-restore-copies": restores.copies,
    "storage-restore-snapshots": restores.snapshots,
    "storage-restore-rollback": restores.rollback,
    "storage-rebuild": rebuilds.rebuild,
    "many-snapshots": repositories.many_snapshots,
    "storage-last-copy": recoveries.last_copy,
    "faults": faults.mixed,
    "nft": nft.change,
    "seal": seal.escapes,
    "full-machine": full_machine.containers,
    "store-from-container": container_store.requests,
    "stalls-faults": stalls.stalls,
    "stalls-half-dead": half_dead.failovers,
    "stalls-power": stalls.power_cuts,
    "pulls": pulls.failovers,
    "footprint": footprint.footprint,
    "lone-idle": idle_server.idle_server,
    "lone-server": lone_server.at_rest,
    "launch-prompt": launches.prompt,
    "launch-servers": launches.servers,
    "small-cluster": small_cluster.small_cluster,
    "regressions": regressions.regressions,
    "since-fastest": regressions.since_fastest,
    "since-previous": regressions.since_previous,
    "tell": actors.tell,
    "start": actors.start,
    "shim": shims.shim,
    "placement": placing.placing,
    "put64": v2_api.put64,
    "put256": v2_api.put256,
    "put1": v2_api.put1,
    "get64": v2_api.get64,
    "quorum64": v2_api.quorum64,
    "grpc": grpc_puts.puts,
    "store": stores.stores,
    "ceiling": v2_api.ceiling,
    "hostile": hostile.hostile,
    "watch": watches.watch,
    "pysyncobj": dicts.dicts,
    "large": large.large,
    "snapshot": alone.snapshot,
    "restart": alone.restart,
    "units": units.many,
    "figures": figures.collecting,
    "containers": containers.containers,
    "lock": locks.handover,
    "rolling": updates.rolling,
    "upgrade": upgrades.upgrade,
    "upgrade-waves": upgrade_waves.waves,
    "commands": commands.commands,
    "image": updates.images,
    "install": installs.install,
    "size": installed_size.installed_size,
    "idle": idle.idle,
    "failover": failover.failover,
    "return": returns.returning,
    "lost": losses.lost,
    "silent-leaders": leader_losses.bystanders,
    "crowd": crowd.crowd,
    "churn": churn.churn,
    "fleet-update": fleet_update.updating,
    "hollow": hollow_rows.fleets,
    "compose-growth": compose_rows.growth,
    "compose-fleet": compose_rows.fleet,
    "ingresses": ingresses.updates,
    "cores-update": cores.updating,
    "cores-list": cores.listing,
    "cores-day": cores.day,
    "cores-compose": cores.compose,
    "cores-plain": cores.plain,
    "held-million": held.million,
    "held-restart": held.restart,
}
#: The rows of the first table of docs/internals/performance.md.
EXPECT = [
    "traffic-drains",
    "deploy-daily-releases",
    "deploy-daily-failover",
    "deploy-site-releases",
    "deploy-site-machines",
    "storage-pgbench",
    "storage-power",
    "lone-server",
    "put64",
    "put1",
    "get64",
]
#: The rows with goals for the actors, the store and the scheduler.
GOALS = ["tell", "start", "put", "get64", "quorum64", "grpc", "ceiling", "hostile", "pysyncobj", "hollow"]
_EFFORTS = {"full": FULL, "brief": BRIEF, "quick": QUICK}
#: Seconds after which a row is given up, whatever hangs.
_LIMIT_S = {True: 1500, False: 25200}
#: Seconds more for each hollow fleet that is asked for.
_HOLLOW_S = 3600


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench", description=__doc__)
    length = parser.add_mutually_exclusive_group()
    length.add_argument("--quick", action="store_true", help="short runs of everything")
    length.add_argument("--expect", action="store_true", help="the first table of docs/internals/performance.md")
    parser.add_argument(
        "--only", action="append", default=[], metavar="NAME", help="rows whose name begins so; repeatable"
    )
    parser.add_argument(
        "--hollow",
        action="append",
        default=[],
        type=hollow.size,
        metavar="MACHINESxUNITS",
        help="measure a hollow fleet of this size instead of the usual ones; repeatable",
    )
    parser.add_argument(
        "--compose",
        type=compose.parse_size,
        metavar="MACHINESxCONTAINERSxAPPLICATIONS",
        help="the size of the rows 'compose-fleet', 'cores-list', 'cores-day' and 'cores-compose'",
    )
    parser.add_argument("--seeds", type=faults.seeds, metavar="FIRST:END", help="a part of the row 'faults': 0:100")
    parser.add_argument(
        "--releases",
        type=int,
        nargs=3,
        metavar=("GOOD", "EXITING", "UNHEALTHY"),
        help="the counts of the row 'deploy-daily-releases'; 0 leaves a kind out",
    )
    parser.add_argument("--edits", type=int, metavar="N", help="the rounds of the other rows 'deploy-daily'")
    parser.add_argument("--goals", action="store_true", help="the rows of the actors, the store and a hollow fleet")
    parser.add_argument("--list", action="store_true", help="name the rows and end")
    parser.add_argument("--no-write", action="store_true", help="keep nothing in bench/results")
    return parser.parse_args()


def _chosen(only: list[str]) -> dict[str, Work]:
    unknown = [name for name in only if not any(known.startswith(name) for known in WORKS)]
    if unknown:
        print(f"no row begins with {', '.join(unknown)}: {', '.join(WORKS)}", file=sys.stderr)
        raise SystemExit(2)
    return {k: work for k, work in WORKS.items() if not only or any(k.startswith(name) for name in only)}


def _length(arguments: argparse.Namespace) -> str:
    if arguments.expect:
        return "brief"
    return "quick" if arguments.quick else "full"


def _effort(arguments: argparse.Namespace) -> Effort:
    effort = _EFFORTS[_length(arguments)]
    effort = replace(effort, hollow=tuple(arguments.hollow) or effort.hollow, faults=arguments.seeds or effort.faults)
    effort = replace(
        effort, releases=tuple(arguments.releases or effort.releases), edits=arguments.edits or effort.edits
    )
    if arguments.hollow:
        effort = replace(effort, updated_fleet=arguments.hollow[0], cores_plain=arguments.hollow[0])
    if arguments.compose:
        effort = replace(
            effort, compose_fleet=arguments.compose, cores_compose=arguments.compose, cores_day=arguments.compose
        )
    return effort


def _out_of_time(*_: object) -> NoReturn:
    raise TimeoutError("the benchmark took longer than its limit")


def _ended(*_: object) -> NoReturn:
    raise KeyboardInterrupt


def _measure(name: str, work: Work, lab: Lab) -> list[Row]:
    """A work's rows; what goes wrong becomes a row that says so."""
    try:
        return work(lab)
    except MissingError as error:
        return [Row(name, "not measured", note=str(error))]
    except Exception as error:
        return [Row(name, "failed", note=f"{type(error).__name__}: {error}")]


def main() -> int:
    """Measure, show, keep."""
    arguments = _arguments()
    names = arguments.only + (GOALS if arguments.goals else [])
    works = _chosen(names or (EXPECT if arguments.expect else []))
    if arguments.list:
        for name, work in works.items():
            print(f"{name:16} {(work.__doc__ or '').splitlines()[0]}")
        return 0
    console, progress = Console(), Console(stderr=True, highlight=False)
    begun, started = datetime.now().astimezone(), time.monotonic()

    def say(text: str) -> None:
        progress.print(f"{time.monotonic() - started:6.0f} s  {text}", markup=False)

    signal.signal(signal.SIGALRM, _out_of_time)
    signal.signal(signal.SIGTERM, _ended)
    defects.watch()
    rows: list[Row] = []
    known: dict[str, object] = {}
    try:
        with Lab(_effort(arguments), say) as lab:
            known = facts.gather(lab.folder, _length(arguments))
            for name, work in works.items():
                signal.alarm(_LIMIT_S[arguments.quick] + _HOLLOW_S * len(arguments.hollow))
                if not name.startswith(("traffic", "deploy", "everyday", "kubernetes", "storage")):
                    lab.unshare()
                fresh = _measure(name, work, lab) + turns.check(name, lab.running) + defects.check(name)
                rows += fresh
                for row in fresh:
                    say(f"{row.work}: {row.argosy} | {row.peer} | {row.ratio} {row.note}")
    except KeyboardInterrupt:
        say("interrupted; what was measured so far:")
    finally:
        signal.alarm(0)
    known["seconds in all"] = round(time.monotonic() - started)
    table.show(rows, console)
    if rows and not arguments.no_write:
        for path in table.keep(rows, known, begun):
            say(f"kept in {path.relative_to(table.RESULTS.parent.parent)}")
    return 1 if any(row.argosy in ("failed", "not measured") for row in rows) else 0


if __name__ == "__main__":
    raise SystemExit(main())
