"""The steps that a run takes in a clone: create it, deploy to it, wait until it is healthy, and run the tests.

A clone is a temporary copy of an application and its data. Its *seal* isolates it from the network, and logs the
connections that it refuses. The steps also collect the evidence for the run's report.
"""

from __future__ import annotations

from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from actors.operator.verbs import deploy as deploy_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps import clone as app_clone
from actors.operator.verbs.apps import preview as preview_verbs
from actors.operator.verbs.apps import rehearsal
from actors.operator.verbs.apps import service as app_service
from actors.operator.verbs.apps.app import AppStatus, DeployArguments
from actors.operator.verbs.apps.clone import Clone
from actors.operator.verbs.apps.rehearsal import Service, deployment_of
from actors.operator.verbs.apps.service import Replica
from actors.operator.verbs.logs import Logs, LogStream
from actors.stored_units import unit_record
from argosy_core.rules.apps.clones.records import CLONES, ClonePhase, CloneRecord
from argosy_core.rules.apps.clones.room import NoRoom
from argosy_core.rules.apps.rehearsals.records import LINE_CHARS_MAX, LINES_MAX, Candidate, Outcome, Probe
from argosy_core.rules.apps.service_names import ServiceNames
from argosy_core.rules.causes import Cause, cause_of_old_message
from argosy_core.rules.deploy.health import is_starved
from argosy_core.rules.figures.values import SAMPLE_S
from argosy_core.rules.network.seal import REFUSED, refusal_in
from argosy_core.rules.notify.messages import one_line
from argosy_core.rules.records import ALIVE, STATES, UNITS, StateRecord, key_of
from kernel.errors import ArgosyError, Missing

from .work import RUN_S, Ended, EndedByUnit, RunWork, Work, lines

#: The maximum seconds for which one request for a status waits for a change.
POLL_S = 2.0
#: The seconds within which all services must be healthy after a release has ended.
SETTLE_S = 60.0
#: The seconds after which a test has failed.
TEST_S = 600.0
#: The maximum seconds to wait for the removal of a clone.
REMOVE_S = 60.0
#: The seconds that it takes for a refused connection to appear in the log.
REFUSALS_S = 2.5
#: The maximum seconds to wait for the health checks to be repeated.
LAG_S_MAX = 300.0
#: The seconds after which a run reports what it is waiting for, and between two such reports.
_NEWS_S = 5.0
#: The states of a service that a release is still working on.
_CHANGING = ("fetching", "waiting", "starting", "updating")
#: The causes that are blamed on the release. A failure with any other cause makes the rehearsal inconclusive.
_VERDICT_CAUSES = (Cause.APPLICATION, Cause.IMAGE_DELETED)


class _Failed(EndedByUnit):
    """The outcome of a release that has failed in the clone, with the cause and the unit that is to blame."""

    def __init__(self, reason: str, log: list[str], cause: Cause, culprit: str) -> None:
        super().__init__(Outcome.FAILED, reason, log)
        self.cause = cause
        #: The failed unit, by the name that it has in production.
        self.culprit = culprit


def is_image_deleted(failure: Ended) -> bool:
    """Return whether a release has failed in the clone because a registry no longer has one of its images."""
    return isinstance(failure, _Failed) and failure.cause is Cause.IMAGE_DELETED


def culprit_of(failure: Ended) -> str:
    """Return the production name of the unit that has failed in the clone, or an empty string, as after a test."""
    return failure.culprit if isinstance(failure, _Failed) else ""


class _Output(Struct):
    """One reply of an exec session: the new output by stream, and the exit status once the command has ended."""

    output: list[tuple[str, bytes]]
    code: int | None
    error: str


async def remove_clone(work: Work) -> None:
    """Remove the clone that the application's record names, if there is one, and clear it from the record.

    This uses the host's rights, because the person who asked for the run may have lost theirs.
    """
    clone = work.record.clone
    if not clone:
        return
    item = await work.read(key_of(CLONES, clone))
    if item is not None and CloneRecord.load(item.value).source == work.name:
        with suppress(Missing):
            await work.send(None, app_verbs.REMOVE(clone, no_block=True), object)
        # Production needs the clone's memory, so wait for the removal. A lost machine must not block that forever.
        deadline = work.actor.now() + REMOVE_S
        while work.actor.now() < deadline:
            item = await work.read(key_of(CLONES, clone))
            if item is None or CloneRecord.load(item.value).phase is ClonePhase.ENDED:
                break
            await work.actor.sleep(POLL_S / 10)
    await work.edit(lambda record: replace(record, clone=""))


class Trial:
    """The operations on one clone of an application.

    A failure of the application is returned rather than raised, because only the caller knows what it proves. Anything
    that says nothing about the application, such as a lost machine, raises :class:`Ended` with an inconclusive outcome.
    """

    def __init__(self, work: RunWork) -> None:
        self._work = work
        #: The name of the clone, once it has been created.
        self.clone = ""
        # How often each unit had been restarted when all were first healthy, by release, unit and machine.
        self._restarts: dict[tuple[int, str, str], int] = {}
        # When the clone's newest release began.
        self._release_began = 0.0

    async def create(self, backup: str = "", release: DeployArguments | None = None) -> str:
        """Create a clone of the application, or of the backup with the id ``backup``, and wait for its data.

        Return the reason if the data could not be copied, and otherwise an empty string. If ``release`` is given, the
        clone also gets copies of the existing volumes that this release adds to the application.
        """
        work = self._work
        await remove_clone(work)
        try:
            self.clone = await work.do(app_clone.FREE_NAME(work.name), str)
        except ArgosyError as error:
            raise Ended(Outcome.INCONCLUSIVE, f"{work.name} cannot be cloned: {error}") from None
        step = f"restoring backup {backup[:8]} into" if backup else f"copying {work.name} to"
        # The name is recorded first, so that the next leader can remove the clone if this one is lost.
        await work.save(
            replace(work.run, step=f"{step} the clone {self.clone}"), lambda record: replace(record, clone=self.clone)
        )
        try:
            clone = await work.do(
                app_clone.CREATE(work.name, self.clone, RUN_S, backup, next_release=release), Clone, tries=1
            )
        except ArgosyError as error:
            if isinstance(error, NoRoom) and error.preview:
                await self._evict(error.preview)
                return await self.create(backup, release)
            raise Ended(Outcome.INCONCLUSIVE, f"{work.name} cannot be cloned: {error}") from None
        about_added = clone.about_added
        while clone.record.phase is ClonePhase.COPYING:
            clone = await work.do(app_clone.SHOW(self.clone, POLL_S), Clone)
            if clone.record.phase is ClonePhase.COPYING and clone.record.progress is not None:
                await work.step(f"{step} the clone {self.clone}: {clone.record.progress.summary}")
        if clone.record.crowded_out_by:
            await self._evict(clone.record.crowded_out_by)
            return await self.create(backup, release)
        if clone.record.copy_failed:
            return clone.record.reason.removeprefix("it could not be made: ")
        await self._require_clone()
        work.note(*about_added)
        return ""

    async def _evict(self, preview: str) -> None:
        """Remove a preview to make room for the clone."""
        work = self._work
        await work.send(None, preview_verbs.EVICT(work.name, preview), object)
        await work.pause(2 * SAMPLE_S)  # The machines must report their free memory again.

    async def start_live(self, release: DeployArguments | None = None) -> None:
        """Clone the application, and wait until its live release is healthy in the clone.

        If that does not work, the clone can prove nothing about another release, so the run ends as inconclusive.
        """
        copy_error = await self.create(release=release)
        if copy_error:
            raise Ended(Outcome.INCONCLUSIVE, f"{self._work.name} could not be cloned: {copy_error}")
        await self._work.step("starting the live release in the clone")
        failure = await self.settle()
        if failure:
            reason = f"the live release does not work in a sealed clone either: {failure.reason}"
            raise EndedByUnit(Outcome.INCONCLUSIVE, reason, failure.log)

    async def deploy(self, candidate: Candidate) -> Ended | None:
        """Deploy a release to the clone, and wait until it is healthy. Return its failure, or None."""
        await self._work.step("deploying the new release to the clone")
        arguments = replace(deployment_of(self.clone, candidate), search=None, no_snapshot=True)
        await self._work.do(app_clone.DEPLOY.of(arguments), object, tries=1)
        return await self.settle()

    async def settle(self) -> Ended | None:
        """Wait until the clone's newest release is live and all its services are healthy. Return the failure, or None.

        A unit that has been restarted since an earlier call found it healthy has failed, even if it is healthy again.
        """
        work = self._work
        token = ""
        deadline = None
        step = work.run.step
        next_report_at = work.actor.now() + _NEWS_S
        while True:
            await self._require_clone()
            status = await work.do(app_verbs.STATUS(self.clone, token, POLL_S), AppStatus)
            token = status.token
            release = status.releases[-1]
            if release.reason:
                cause = release.cause or cause_of_old_message(release.reason)
                return await self._failure(release.reason, cause, release.culprit, release.began)
            await self._promote_canaries(status)
            self._release_began = release.began
            if work.actor.now() >= next_report_at:
                awaited = self._describe_awaited(status)
                if awaited:
                    await work.step(f"{step}: waiting for {awaited}")
                    next_report_at = work.actor.now() + _NEWS_S
            if not release.ended or status.state == "unknown":
                continue
            ailing = next((row for row in status.services if row.healthy < row.units), None)
            if ailing is None:
                for row in status.instances:
                    key = (release.release, row.unit, row.machine)
                    earlier_restarts = self._restarts.setdefault(key, row.restarts)
                    if row.restarts > earlier_restarts:
                        why = f"{row.unit} has ended, and was restarted"
                        return await self._failure(why, Cause.APPLICATION, row.unit, release.began)
                seconds = round(release.ended - release.began, 1)
                work.run = replace(work.run, report=replace(work.run.report, seconds=seconds))
                return None
            deadline = deadline or work.actor.now() + SETTLE_S
            if ailing.state == "failed" or work.actor.now() > deadline:
                why = f"{ailing.unit} is {ailing.state}: {ailing.detail}"
                cause = ailing.cause or Cause.COMMAND  # Without a cause, somebody has stopped or destroyed it.
                return await self._failure(why, cause, ailing.unit.replace("@.", "@1."), release.began)

    async def blame(self, service: str, reason: str) -> Ended:
        """Return the failure of a service that runs but does not behave correctly, with its log attached.

        If the clone turns out to have a more basic failure, such as a crashed unit, that is returned instead.
        """
        failure = await self.settle()
        if failure:
            return failure
        running = await self._work.do(app_service.REPLICAS(self.clone, service), list[Replica])
        return await self._failure(reason, Cause.APPLICATION, running[0].unit if running else "", self._release_began)

    def _describe_awaited(self, status: AppStatus) -> str:
        """Describe the first service that is not ready, or return an empty string if all are.

        Services that only wait for others are named last, because they do not explain the delay.
        """
        pending = [row for row in status.services if row.healthy < row.units or row.state in _CHANGING]
        row = min(pending, key=lambda row: row.state == "waiting", default=None)
        if row is None:
            return ""
        name = row.label
        return one_line(self._shorten(f"{name} ({row.state}: {row.detail})" if row.detail else f"{name} ({row.state})"))

    async def test(self, step: str) -> dict[Probe, Ended]:
        """Run the user's tests in the clone, and return the failure of each test that fails.

        ``step`` is the progress message that is shown meanwhile.
        """
        if not self._work.run.tests:
            return {}
        await self._work.step(step)
        failures = {}
        for test in self._work.run.tests:
            failure = await self._run_test(test)
            if failure:
                failures[test] = failure
        await self._require_clone()
        return failures

    async def examine(self) -> list[Service]:
        """Give the health checks time to run again, complete the run's report, and return the clone's services.

        A service that has a test counts as checked. The run ends as inconclusive if a new image has no digest, because
        production might then get a different image than the one that was rehearsed.
        """
        work = self._work
        tested = {test.service for test in work.run.tests}
        services = await work.do(rehearsal.SERVICES(self.clone), list[Service])
        lag_s = min(max((service.lag for service in services), default=0.0), LAG_S_MAX)
        if lag_s:
            await work.step(f"watching the services for {lag_s:g} s")
            await work.pause(lag_s)
        await self._note_refusals()
        services = [
            replace(service, is_checked=True) if tested & {service.name, service.stem} else service
            for service in services
        ]
        jobs = {service.name: service.seconds for service in services if service.seconds is not None}
        unchecked = tuple(service.name for service in services if not service.is_checked and not service.is_idle)
        work.run = replace(work.run, report=replace(work.run.report, jobs=jobs, unchecked=unchecked))

        live_services = await work.do(rehearsal.SERVICES(work.name), list[Service])
        live_images = {service.image for service in live_services}
        unpinned_images = {service.image for service in services if service.image and "@" not in service.image}
        for image in sorted(unpinned_images):
            if image not in live_images:
                why = f"{image} has no digest, so production may get another image; send it with 'argosy image push'"
                raise Ended(Outcome.INCONCLUSIVE, why)
            work.note(f"{image} has no digest, so another machine may have a different image, or none")
        return services

    async def _run_test(self, test: Probe) -> Ended | None:
        """Run one test in a container of its service.

        Return None if it exits with 0, or else its failure and output.
        """
        work = self._work
        output = b""
        name = f"the test in {test.service}"
        try:
            running = await work.do(app_service.REPLICAS(self.clone, test.service), list[Replica])
        except Missing:
            running = []
        if not running:
            return Ended(Outcome.FAILED, f"{name} cannot run, because that service has no running container")
        unit = running[0].unit
        machine = running[0].machine
        session = await work.do(app_service.EXEC(unit, machine, argv=test.argv), str)
        exchange = unit_verbs.EXCHANGE(unit, session, is_over=True, wait=POLL_S, machine=machine)
        deadline = work.actor.now() + TEST_S
        why = f"did not end within {TEST_S:g} s"
        while work.actor.now() < deadline:
            answer = await work.do(exchange, _Output)
            output += b"".join(data for _, data in answer.output)
            output = output[-LINES_MAX * LINE_CHARS_MAX :]  # The report has room only for the end.
            if answer.code == 0:
                return None
            if answer.code is not None:
                why = f"exited with status {answer.code}"
                if answer.error:
                    why += f" ({answer.error})"
                break
        log = (f"{test.service}: {line}" for line in output.decode(errors="replace").splitlines())
        return Ended(Outcome.FAILED, f"{name} {why}", log)

    async def _promote_canaries(self, status: AppStatus) -> None:
        """Promote healthy canaries in the clone, where no person is going to do it."""
        for row in (row for row in status.services if row.state == "canary"):
            with suppress(ArgosyError):  # The rollout has just continued or failed.
                await self._work.do(deploy_verbs.ROLLOUT(row.unit, "promote"), object)

    async def _require_clone(self) -> None:
        """End the run as inconclusive if the clone is being removed, since its failures then say nothing of the
        release.
        """
        clone = await self._work.do(app_clone.SHOW(self.clone), Clone)
        if not clone.record.is_live:
            raise Ended(Outcome.INCONCLUSIVE, f"the clone was removed: {clone.record.reason or 'by a command'}")

    async def _require_machine(self, stream: LogStream) -> None:
        """End the run as inconclusive if the machine of this log stream is unreachable, or was lost or restarted.

        A machine has restarted if its lease was written after the clone was created.
        """
        lease = await self._work.read(key_of(ALIVE, stream.source.rpartition("@")[2]))
        clone = await self._work.read(key_of(CLONES, self.clone))
        if stream.error or lease is None or (clone is not None and lease.mod > clone.create):
            raise Ended(
                Outcome.INCONCLUSIVE, f"{stream.machine}: {stream.error or 'it was lost or restarted meanwhile'}"
            )

    async def _require_memory(self, stream: LogStream) -> None:
        """End the run as inconclusive if a container of the clone was killed because its machine lacked memory."""
        unit = stream.unit
        state = await self._work.read(key_of(STATES, stream.source.rpartition("@")[2], unit))
        wanted = await self._work.read(key_of(UNITS, unit))
        if state and wanted and is_starved(unit, unit_record(wanted.value), StateRecord.load(state.value)):
            raise Ended(
                Outcome.INCONCLUSIVE, f"{self._shorten(unit)} was killed, because {stream.machine} lacked memory"
            )

    async def _failure(self, reason: str, cause: Cause, unit: str, since: float) -> Ended:
        """Return the failure of a release in the clone, with the log that ``unit`` has written since ``since``.

        If the cause is not the release's fault, or the clone itself was disturbed, end the run as inconclusive instead.
        """
        log: list[str] = []
        if unit:
            with suppress(ArgosyError):
                request = unit_verbs.LOGS([unit], lines=LINES_MAX, since=since, earlier=True, app=self.clone)
                streams = (await self._work.do(request, Logs)).streams
                log = [f"{self._shorten(unit)}: {line.text}" for stream in streams for line in stream.lines]
        await self._note_refusals()
        await self._require_clone()
        if cause not in _VERDICT_CAUSES:
            raise EndedByUnit(Outcome.INCONCLUSIVE, self._shorten(reason))
        culprit = self._work.name + unit.removeprefix(self.clone) if unit else ""
        return _Failed(self._shorten(reason), log, cause, culprit)

    async def _note_refusals(self) -> None:
        """Add the connections that the clone's seal has refused to the report, reading them from the units' logs.

        The same logs show which machines the clone runs on, so this also ends the run as inconclusive if one of them
        was lost or ran out of memory.
        """
        work = self._work
        refusals: set[str] = set()
        await work.actor.sleep(REFUSALS_S)
        try:
            logs = await work.do(unit_verbs.LOGS(lines=LINES_MAX, earlier=True, app=self.clone, grep=REFUSED), Logs)
            services = await work.do(rehearsal.SERVICES(self.clone), list[Service])
        except ArgosyError as error:
            work.note(f"the refused connections could not be read: {error}")
            return
        names = ServiceNames(self.clone, {}, {service.stem: service.name for service in services})
        for stream in logs.streams:
            refused = filter(None, (refusal_in(line.text) for line in stream.lines))
            refusals.update(f"{names.of(stream.unit)}: {refusal}" for refusal in refused)
            await self._require_machine(stream)
            await self._require_memory(stream)
        if len(refusals) > LINES_MAX:
            work.note(f"only {LINES_MAX} of the refused connections are listed")
        work.run = replace(work.run, report=replace(work.run.report, refused=lines(sorted(refusals))))

    def _shorten(self, text: str) -> str:
        """Replace the clone's unit names in a message with the service names that the user knows."""
        return text.replace(f"{self.clone}-", "").replace(".service", "")
