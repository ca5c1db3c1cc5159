"""What Argosy's own Ceph needs as it ages (docs/decisions/storage.md#a-manager-runs-only-for-housekeeping).

Any member may do it.  Each step begins with what the monitors say, and may be repeated or interrupted.

The monitors elect by ``connectivity``, because with the classic strategy both ends of a broken link keep winning the
third monitor's vote. The strategy is set in advance, since changing it needs a quorum.
"""

from __future__ import annotations

import logging
import math
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from msgspec import Struct
from msgspec.structs import replace

from argosy_core.rules.network.port import NetworkError
from argosy_core.rules.storage.cluster import COPIES_MIN
from argosy_core.rules.storage.judgement import can_raise_minimum
from argosy_core.rules.storage.server_port import Group, Setup, Survey
from kernel.errors import Failed

from ...network.programs import find_program, run_program
from .. import releases
from . import manager, metadata
from .config import QUIET_MONITORS, TRIM_PAUSE
from .connection import Ceph
from .survey import OsdMap

logger = logging.getLogger("argosy.storage")

#: A manager runs when the monitors keep more maps than this, or when each map lists more deleted snapshots.
MAPS_MAX = 1500
DELETED_MAX = 100
#: More maps than this after a manager's run are reported as a failure.
_MAPS_REPORTED = 5000
#: Seconds between two checks, that a manager runs at most, between two of its runs, and between two looks during one.
#: The manager runs briefly and seldom, because it makes the monitors commit every few seconds.
CHECK_S = 60.0
RUN_S = 180.0
REST_S = 600.0
STEP_S = 3.0
#: The number of the strategy ``connectivity`` in the map of the monitors.
_CONNECTIVITY = 3


class _Deleted(Struct):
    snaps: list[object]


class _OsdMap(Struct):
    require_osd_release: str
    removed_snaps_queue: list[_Deleted]


class _Item(Struct):
    id: int  # negative for a bucket
    weight: int  # in 65,536ths


class _Bucket(Struct):
    items: list[_Item]


class _CrushMap(Struct):
    buckets: list[_Bucket]


class _OsdMetadata(Struct):
    ceph_release: str = ""  # empty until it has booted


class _MonitorMap(Struct):
    election_strategy: int


class _Report(Struct):
    osdmap: _OsdMap
    osdmap_first_committed: int
    osdmap_last_committed: int
    osd_metadata: list[_OsdMetadata]
    crushmap: _CrushMap
    monmap: _MonitorMap

    @property
    def maps(self) -> int:
        return self.osdmap_last_committed - self.osdmap_first_committed

    @property
    def has_backlog(self) -> bool:
        deleted = sum(len(pool.snaps) for pool in self.osdmap.removed_snaps_queue)
        return self.maps > MAPS_MAX or deleted > DELETED_MAX


class _Setting(Struct):
    section: str
    name: str
    value: str


class Housekeeper:
    """Follows each survey.  Only one thread calls it."""

    def __init__(self) -> None:
        self._checked_at = self._ran_at = -math.inf
        self._checked: object = None  # what the storage looked like then
        self._run: threading.Thread | None = None
        self._failure = ""  # of the last manager
        # of the checks
        self._error = ""
        self._failing_since = math.inf

    def tend(self, setup: Setup, ceph: Ceph, config: Path, survey: Survey) -> Survey:
        """Do what is due.  Returns the survey, with what keeps the housekeeping from working."""
        try:
            metadata.prefer_replaceable(ceph, setup.cluster.file_system)
        except Failed as error:  # the next survey tries again
            logger.warning("the storage's preferred metadata servers were not set: %s", error)
        damaged = [group.name for group in survey.groups if group.is_damaged]
        looks = [(disk.number, disk.is_up) for disk in survey.disks], damaged, survey.ceph, setup.is_settled
        if looks != self._checked or can_raise_minimum(survey) or time.monotonic() > self._checked_at + CHECK_S:
            self._checked = looks
            self._checked_at = time.monotonic()
            self._error = "; ".join(self._check(setup, ceph, config, survey))
            self._failing_since = min(self._failing_since, self._checked_at) if self._error else math.inf
            if self._error:  # the survey is still valid
                logger.warning("the storage's housekeeping is incomplete: %s", self._error)
        lasting = self._error if self._checked_at >= self._failing_since + REST_S else ""
        return replace(survey, lacks_manager=not find_program(manager.PROGRAM), failure=self._failure or lasting)

    def _check(self, setup: Setup, ceph: Ceph, config: Path, survey: Survey) -> list[str]:
        """Try every step, even if another has failed, and return their errors."""
        try:
            report = ceph.read(_Report, "report")
        except Failed as error:
            return [str(error)]
        steps: list[Callable[[], object]] = [partial(_apply_settings, ceph), partial(_even_out, ceph, report.crushmap)]
        errors = []
        if can_raise_minimum(survey):
            steps.append(partial(set_write_minimum, ceph, COPIES_MIN))
        if report.monmap.election_strategy != _CONNECTIVITY:  # Otherwise one broken link causes endless elections.
            steps.append(partial(ceph.run, "mon set election_strategy", strategy="connectivity"))
        if setup.is_settled:
            steps.append(partial(_raise_release, ceph, report, survey.ceph))
        for step in steps:
            try:
                step()
            except Failed as error:
                errors.append(str(error))
        self._start_manager_if_due(setup, ceph, config, survey, report)
        return errors

    def _start_manager_if_due(self, setup: Setup, ceph: Ceph, config: Path, survey: Survey, report: _Report) -> None:
        if not report.has_backlog and not any(group.is_damaged for group in survey.groups):
            self._failure = ""
        repairable = [group for group in survey.groups if group.is_damaged and not group.is_scrubbing]
        is_due = repairable or (report.has_backlog and all(group.is_clean for group in survey.groups))
        is_resting = time.monotonic() < self._ran_at + REST_S or (self._run is not None and self._run.is_alive())
        if is_due and not is_resting and find_program(manager.PROGRAM):
            self._ran_at = time.monotonic()
            work = setup, ceph, config, survey, repairable
            self._run = threading.Thread(target=self._run_manager, args=work, name="storage-manager", daemon=True)
            self._run.start()

    def _run_manager(self, setup: Setup, ceph: Ceph, config: Path, survey: Survey, damaged: list[Group]) -> None:
        try:
            with manager.running(setup, ceph, config):
                deadline = time.monotonic() + RUN_S
                waiting = [group.name for group in damaged]
                while time.monotonic() < deadline:
                    time.sleep(STEP_S)
                    waiting = [group for group in waiting if not _begin_repair(config, group)]
                    for disk in (one for one in survey.disks if one.is_up):
                        ceph.run("send_beacon", to=disk.number)  # it says which maps the OSD no longer needs
                    if not waiting and not ceph.read(_Report, "report").has_backlog:
                        break
            if waiting:
                raise Failed(f"Ceph has not begun to repair the placement groups {', '.join(waiting)}")
            if not damaged and (maps := ceph.read(_Report, "report").maps) > _MAPS_REPORTED:
                raise Failed(f"Ceph still keeps {maps:,} old maps, which take space on every member")
        except (Failed, OSError) as error:
            logger.warning("the storage's manager has failed: %s", error)
            self._failure = str(error)
        else:
            self._failure = ""


def set_write_minimum(ceph: Ceph, copies: int) -> None:
    """Set the number of copies that a write needs, in all pools."""
    for pool in ceph.read(OsdMap, "osd dump").pools:
        if pool.min_size != copies:
            ceph.run("osd pool set", pool=pool.pool_name, var="min_size", val=str(copies))


def _apply_settings(ceph: Ceph) -> None:
    """For daemons that were started before their configuration file had these settings."""
    stored = ceph.read(list[_Setting], "config dump")
    for one in (_Setting("mon", *QUIET_MONITORS), _Setting("osd", *TRIM_PAUSE)):
        if one not in stored:
            ceph.run("config set", who=one.section, name=one.name, value=one.value)


def _even_out(ceph: Ceph, crush: _CrushMap) -> None:
    """Ceph weighs disks by size, and beside a much heavier one it gives up before it has found three."""
    weights = {item.id: item.weight for bucket in crush.buckets for item in bucket.items if item.id >= 0 < item.weight}
    least = min(weights.values(), default=0)
    for number, weight in weights.items():
        if weight > least + 1:  # the command rounds
            ceph.run("osd crush reweight", name=f"osd.{number}", weight=(least + 0.5) / 0x10000)


def _raise_release(ceph: Ceph, report: _Report, monitors: int) -> None:
    """An OSD does not start if it is more than two releases ahead of the one that the storage requires."""
    oldest = min((one.ceph_release for one in report.osd_metadata), default="")
    if report.osdmap.require_osd_release < oldest and releases.number_of(oldest) <= monitors:
        ceph.run("osd require-osd-release", release=oldest, yes_i_really_mean_it=True)
        logger.info("all members have Ceph %s, so the storage now requires it", oldest)


def _begin_repair(config: Path, group: str) -> bool:
    try:
        run_program(["ceph", "-c", str(config), "pg", "repair", group])
    except NetworkError as error:  # its OSD has not found the manager yet
        logger.info("the repair of the placement group %s has not begun: %s", group, error)
        return False
    return True
