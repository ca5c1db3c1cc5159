"""The steps in a clone: create it, deploy to it, wait for its health, run the tests, and collect the evidence."""

from __future__ import annotations

from contextlib import suppress

from msgspec import Struct
from msgspec.structs import replace

from fleet.apps.clones.records import CLONES, ClonePhase, CloneRecord
from fleet.apps.rehearsals.records import LINE_CHARS_MAX, LINES_MAX, Candidate, Outcome, Probe
from fleet.causes import Cause, cause_of_old_message
from fleet.deploy.health import is_starved
from fleet.network.seal import REFUSED, refusal_in
from fleet.notify.messages import one_line
from fleet.records import ALIVE, STATES, UNITS, StateRecord, key_of
from kernel.errors import ArgosyError, Missing

from ..operator.commands.app_rehearsals import service_of
from ..operator.commands.apps import AppStatus
from ..operator.commands.logs import Logs, LogStream
from ..operator.verbs import app as app_verbs
from ..operator.verbs import app_clone, app_rehearsal, app_service
from ..operator.verbs import deploy as deploy_verbs
from ..operator.verbs import unit as unit_verbs
from ..operator.verbs.app import DeployArguments
from ..operator.verbs.app_clone import Clone
from ..operator.verbs.app_rehearsal import Service, deployment_of
from ..operator.verbs.app_service import Replica
from ..stored_units import unit_record
from .work import RUN_S, Ended, RunWork, Work, lines

#: Seconds: of one poll; for all services to be healthy after a release; of one test; and for a clone's removal.
POLL_S, SETTLE_S, TEST_S, REMOVE_S = 2.0, 60.0, 600.0, 60.0
#: Seconds until a refused connection is in the log, and the longest wait for health checks to be repeated.
REFUSALS_S, LAG_S_MAX = 2.5, 300.0
#: Seconds after which a run says what it is waiting for, and between two such messages.
_NEWS_S = 5.0
#: The states of a service that a release has not finished with.
_CHANGING = ("fetching", "waiting", "starting", "updating")
#: The causes for which a release fails its rehearsal.  With any other, the rehearsal is inconclusive.
_VERDICT_CAUSES = (Cause.APPLICATION, Cause.IMAGE_DELETED)


class _Failed(Ended):
    """A release has failed in the clone."""

    def __init__(self, reason: str, log: list[str], cause: Cause, culprit: str) -> None:
        super().__init__(Outcome.FAILED, reason, log)
        self.cause = cause
        self.culprit = culprit  # by its name in production


def is_image_deleted(failure: Ended) -> bool:
    """Whether a release has failed in the clone because a registry no longer has one of its images."""
    return isinstance(failure, _Failed) and failure.cause is Cause.IMAGE_DELETED


def culprit_of(failure: Ended) -> str:
    """The unit that has failed in the clone, by its name in production; empty if a test has failed."""
    return failure.culprit if isinstance(failure, _Failed) else ""


class _Output(Struct):
    output: list[tuple[str, bytes]]
    code: int | None
    error: str


async def remove_clone(work: Work) -> None:
    """Remove the recorded clone with the host's rights, since the sponsor's may have ended."""
    if not (clone := work.record.clone):
        return
    item = await work.read(key_of(CLONES, clone))
    if item is not None and CloneRecord.load(item.value).source == work.name:
        with suppress(Missing):
            await work.send(None, app_verbs.REMOVE(clone, no_block=True), object)
        deadline = work.actor.now() + REMOVE_S  # production needs its memory, but a lost machine must not hold that up
        while work.actor.now() < deadline and (item := await work.read(key_of(CLONES, clone))) is not None:
            if CloneRecord.load(item.value).phase is ClonePhase.ENDED:
                break
            await work.actor.sleep(POLL_S / 10)
    await work.edit(lambda record: replace(record, clone=""))


class Trial:
    """One clone.  Its methods return a failure instead of raising it, because the caller decides what that proves."""

    def __init__(self, work: RunWork) -> None:
        self._work, self.clone = work, ""
        self._restarts: dict[tuple[int, str, str], int] = {}  # by release, unit and machine: when it was first healthy
        self._since = 0.0  # when the newest release began

    async def create(self, backup: str = "", release: DeployArguments | None = None) -> str:
        """Clone the application or a backup; returns why the data could not be copied, or nothing.

        The clone also gets the existing volumes that ``release`` adds.
        """
        work = self._work
        await remove_clone(work)
        try:
            self.clone = await work.do(app_clone.FREE_NAME(work.name), str)
        except ArgosyError as error:
            raise Ended(Outcome.INCONCLUSIVE, f"{work.name} cannot be cloned: {error}") from None
        step = f"restoring backup {backup[:8]} into" if backup else f"copying {work.name} to"
        await work.save(
            replace(work.run, step=f"{step} the clone {self.clone}"), lambda record: replace(record, clone=self.clone)
        )
        try:
            made = await work.do(
                app_clone.CREATE(work.name, self.clone, RUN_S, backup, next_release=release), Clone, tries=1
            )
        except ArgosyError as error:
            raise Ended(Outcome.INCONCLUSIVE, f"{work.name} cannot be cloned: {error}") from None
        about_added = made.about_added
        while made.record.phase is ClonePhase.COPYING:
            made = await work.do(app_clone.SHOW(self.clone, POLL_S), Clone)
            if made.record.phase is ClonePhase.COPYING and made.record.progress is not None:
                await work.step(f"{step} the clone {self.clone}: {made.record.progress.summary}")
        if made.record.copy_failed:
            return made.record.reason.removeprefix("it could not be made: ")
        await self._require_clone()
        work.note(*about_added)
        return ""

    async def start_live(self, release: DeployArguments | None = None) -> None:
        """Clone the application, and wait for its live release; if that does not work, nothing can be proven."""
        if why := await self.create(release=release):
            raise Ended(Outcome.INCONCLUSIVE, f"{self._work.name} could not be cloned: {why}")
        await self._work.step("starting the live release in the clone")
        if failure := await self.settle():
            reason = f"the live release does not work in a sealed clone either: {failure.reason}"
            raise Ended(Outcome.INCONCLUSIVE, reason, failure.log)

    async def deploy(self, candidate: Candidate) -> Ended | None:
        """Deploy a release to the clone, and wait for it."""
        await self._work.step("deploying the new release to the clone")
        arguments = replace(deployment_of(self.clone, candidate), search=None, no_snapshot=True)
        await self._work.do(app_clone.DEPLOY.of(arguments), object, tries=1)
        return await self.settle()

    async def settle(self) -> Ended | None:
        """Wait until the clone's newest release is live, and all its services are healthy."""
        work, token, deadline = self._work, "", None
        step, news_at = work.run.step, work.actor.now() + _NEWS_S
        while True:
            await self._require_clone()
            status = await work.do(app_verbs.STATUS(self.clone, token, POLL_S), AppStatus)
            token, release = status.token, status.releases[-1]
            if release.reason:
                cause = release.cause or cause_of_old_message(release.reason)
                return await self._failure(release.reason, cause, release.culprit, release.began)
            await self._promote(status)
            self._since = release.began
            if work.actor.now() >= news_at and (awaited := self._awaited(status)):
                await work.step(f"{step}: waiting for {awaited}")
                news_at = work.actor.now() + _NEWS_S
            if not release.ended or status.state == "unknown":
                continue
            ailing = next((row for row in status.services if row.healthy < row.units), None)
            if ailing is None:
                for row in status.instances:
                    if row.restarts > self._restarts.setdefault((release.release, row.unit, row.machine), row.restarts):
                        why = f"{row.unit} has ended, and was restarted"
                        return await self._failure(why, Cause.APPLICATION, row.unit, release.began)
                seconds = round(release.ended - release.began, 1)
                work.run = replace(work.run, report=replace(work.run.report, seconds=seconds))
                return None
            deadline = deadline or work.actor.now() + SETTLE_S
            if ailing.state == "failed" or work.actor.now() > deadline:
                why = f"{ailing.unit} is {ailing.state}: {ailing.detail}"
                cause = ailing.cause or Cause.COMMAND  # it was stopped or destroyed
                return await self._failure(why, cause, ailing.unit.replace("@.", "@1."), release.began)

    async def blame(self, service: str, reason: str) -> Ended:
        """The failure of a service that runs, but does not work; with its log."""
        if failure := await self.settle():
            return failure
        running = await self._work.do(app_service.REPLICAS(self.clone, service), list[Replica])
        return await self._failure(reason, Cause.APPLICATION, running[0].unit if running else "", self._since)

    def _awaited(self, status: AppStatus) -> str:
        """The first service that is not ready, and what it is doing.  Those that wait for others come last."""
        pending = [row for row in status.services if row.healthy < row.units or row.state in _CHANGING]
        if (row := min(pending, key=lambda row: row.state == "waiting", default=None)) is None:
            return ""
        name = service_of(self.clone, row.unit)
        return one_line(self._short(f"{name} ({row.state}: {row.detail})" if row.detail else f"{name} ({row.state})"))

    async def test(self, step: str) -> dict[Probe, Ended]:
        """Run the user's tests; returns those that fail."""
        if not self._work.run.tests:
            return {}
        await self._work.step(step)
        failures = {test: failure for test in self._work.run.tests if (failure := await self._execute(test))}
        await self._require_clone()
        return failures

    async def examine(self) -> list[Service]:
        """Complete the report; returns the services, of which those with a test count as checked."""
        work, tested = self._work, {test.service for test in self._work.run.tests}
        found = await work.do(app_rehearsal.SERVICES(self.clone), list[Service])
        if lag := min(max((one.lag for one in found), default=0.0), LAG_S_MAX):
            await work.step(f"watching the services for {lag:g} s")
            await work.pause(lag)
        await self._note_refusals()
        found = [replace(one, is_checked=one.is_checked or one.name in tested) for one in found]
        jobs = {one.name: one.seconds for one in found if one.seconds is not None}
        unchecked = tuple(one.name for one in found if not one.is_checked and not one.is_idle)
        work.run = replace(work.run, report=replace(work.run.report, jobs=jobs, unchecked=unchecked))
        live = {one.image for one in await work.do(app_rehearsal.SERVICES(work.name), list[Service])}
        for image in sorted({one.image for one in found if one.image and "@" not in one.image}):
            if image not in live:
                why = f"{image} has no digest, so production may get another image; send it with 'argosy image push'"
                raise Ended(Outcome.INCONCLUSIVE, why)
            work.note(f"{image} has no digest, so another machine may have a different image, or none")
        return found

    async def _execute(self, test: Probe) -> Ended | None:
        work, output, name = self._work, b"", f"the test in {test.service}"
        try:
            running = await work.do(app_service.REPLICAS(self.clone, test.service), list[Replica])
        except Missing:
            running = []
        if not running:
            return Ended(Outcome.FAILED, f"{name} cannot run, because that service has no running container")
        unit, machine = running[0].unit, running[0].machine
        session = await work.do(app_service.EXEC(unit, machine, argv=test.argv), str)
        exchange = unit_verbs.EXCHANGE(unit, session, is_over=True, wait=POLL_S, machine=machine)
        deadline, why = work.actor.now() + TEST_S, f"did not end within {TEST_S:g} s"
        while work.actor.now() < deadline:
            answer = await work.do(exchange, _Output)
            output = (output + b"".join(data for _, data in answer.output))[-LINES_MAX * LINE_CHARS_MAX :]
            if answer.code == 0:
                return None
            if answer.code is not None:
                why = f"exited with status {answer.code}" + f" ({answer.error})" * bool(answer.error)
                break
        log = (f"{test.service}: {line}" for line in output.decode(errors="replace").splitlines())
        return Ended(Outcome.FAILED, f"{name} {why}", log)

    async def _promote(self, status: AppStatus) -> None:
        """Healthy canaries would wait for a person."""
        for row in (row for row in status.services if row.state == "canary"):
            with suppress(ArgosyError):  # the rollout has just gone on, or failed
                await self._work.do(deploy_verbs.ROLLOUT(row.unit, "promote"), object)

    async def _require_clone(self) -> None:
        """What happens to a clone that is being evicted says nothing about its release."""
        if not (record := (await self._work.do(app_clone.SHOW(self.clone), Clone)).record).is_live:
            raise Ended(Outcome.INCONCLUSIVE, f"the clone was removed: {record.reason or 'by a command'}")

    async def _require_machine(self, stream: LogStream) -> None:
        """Nor does what happens while one of the clone's machines is lost, or comes back."""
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
            raise Ended(Outcome.INCONCLUSIVE, f"{self._short(unit)} was killed, because {stream.machine} lacked memory")

    async def _failure(self, reason: str, cause: Cause, unit: str, since: float) -> Ended:
        log: list[str] = []
        if unit:
            with suppress(ArgosyError):
                request = unit_verbs.LOGS([unit], lines=LINES_MAX, since=since, earlier=True, app=self.clone)
                streams = (await self._work.do(request, Logs)).streams
                log = [f"{self._short(unit)}: {line.text}" for stream in streams for line in stream.lines]
        await self._note_refusals()
        await self._require_clone()
        if cause not in _VERDICT_CAUSES:
            raise Ended(Outcome.INCONCLUSIVE, self._short(reason))
        return _Failed(self._short(reason), log, cause, unit and self._work.name + unit.removeprefix(self.clone))

    async def _note_refusals(self) -> None:
        """The seal writes them to the units' logs, after a delay."""
        work, found = self._work, set[str]()
        await work.actor.sleep(REFUSALS_S)
        try:
            logs = await work.do(unit_verbs.LOGS(lines=LINES_MAX, earlier=True, app=self.clone, grep=REFUSED), Logs)
        except ArgosyError as error:
            work.note(f"the refused connections could not be read: {error}")
            return
        for stream in logs.streams:
            refused = filter(None, (refusal_in(line.text) for line in stream.lines))
            found.update(f"{service_of(self.clone, stream.unit)}: {one}" for one in refused)
            await self._require_machine(stream)
            await self._require_memory(stream)
        if len(found) > LINES_MAX:
            work.note(f"only {LINES_MAX} of the refused connections are listed")
        work.run = replace(work.run, report=replace(work.run.report, refused=lines(sorted(found))))

    def _short(self, text: str) -> str:
        return text.replace(f"{self.clone}-", "").replace(".service", "")
