"""Commands about the targets of notifications.  No answer and no error has a part of a URL."""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from itertools import count

from msgspec import Struct
from msgspec.structs import replace

from actors.notify_urls import read_url
from actors.operator.arguments import Arguments
from actors.operator.verbs.monitoring.notify import AddArguments, TargetArguments, TrialArguments
from actors.secret_keys import Encrypt
from argosy_core.rules.notify import delivery, messages
from argosy_core.rules.notify.port import Message, Outcome, Sender
from argosy_core.rules.notify.records import (
    NOTIFY,
    REPORTED,
    SECRETS_PREFIX,
    TARGETS,
    TARGETS_MAX,
    TESTS,
    Reported,
    Result,
    Target,
    check_name,
)
from argosy_core.rules.notify.services import service_of
from argosy_core.rules.records import SECRETS, key_of, name_in
from argosy_core.store import commands
from argosy_core.store.commands import Compare, Operation
from argosy_core.store.store import Store, prefix_end
from kernel.defects import report_if_defect
from kernel.errors import BadRequest, Failed, Missing

from ...call import Call
from ...state.secrets import KEYS_S, keys_actor
from ...state.supplied_secrets import read_supplied

#: Attempts at a transaction that conflicts with the notifier's writes.
ATTEMPTS = 5
#: Seconds between two checks whether all tests have ended.
CHECK_S = 0.1
_CONFLICT = "the targets were changed at the same time; try again"


class _Stored:
    """The records of notifications at one revision."""

    def __init__(self, store: Store) -> None:
        self._items = dict(store.range(NOTIFY, prefix_end(NOTIFY)))
        found = ((key, item) for key, item in self._items.items() if key.startswith(TARGETS))
        self.targets = {name_in(TARGETS, key): Target.load(item.value) for key, item in found}
        self.reported = Reported.load(self._items[REPORTED].value) if REPORTED in self._items else Reported()

    def test(self, name: str) -> Result | None:
        item = self._items.get(key_of(TESTS, name))
        return Result.load(item.value) if item is not None else None

    def known(self, name: str) -> str:
        if _checked(name) not in self.targets:
            raise Missing(f"unknown target {name}; 'argosy notify list' shows their names")
        return name

    def unchanged(self, name: str) -> list[Compare]:
        """Each command that adds or removes a target writes ``REPORTED``, so that they happen one at a time."""
        keys = (REPORTED, key_of(TARGETS, name))
        return [commands.modified_at(key, self._items[key].mod if key in self._items else 0) for key in keys]


def _checked(name: str) -> str:
    try:
        return check_name(name)
    except ValueError as error:
        raise BadRequest(str(error)) from None


def sender_of(call: Call) -> Sender:
    """Return the sender of this host, or raise :class:`BadRequest` if it has none."""
    sender = call.host.ports.sender
    if sender is None:
        raise BadRequest("this host runs only the store, and sends no notifications")
    return sender


async def _send(call: Call, url: str, message: Message | None) -> Outcome:
    outcome: Outcome = await call.actor.outcome(partial(sender_of(call).send, url, message))
    return outcome


class Added(Struct):
    """A target; ``change``: added, replaced or unchanged."""

    name: str
    service: str
    change: str


async def add(call: Call, args: AddArguments) -> Added:
    """Store a target after its URL has been checked; nothing is sent."""
    if args.url_secret:
        args = replace(args, url=await read_supplied(call, args.url_secret))
    try:
        service_of(args.url)
    except ValueError as error:
        raise BadRequest(str(error)) from None
    if args.name:
        _checked(args.name)
    checked = await _send(call, args.url, None)
    if checked.error:
        raise BadRequest(checked.error)
    service = checked.service
    for _ in range(ATTEMPTS):
        stored = await call.read(_Stored)
        if same := await _find_url(call, stored, args.url):
            return Added(same, service, "unchanged")
        name = args.name or _free_name(service, stored)
        before = stored.targets.get(name)
        if before is None and len(stored.targets) >= TARGETS_MAX:
            raise Failed(f"targets_max: a cluster has at most {TARGETS_MAX} targets; remove one first")
        sent = before.sent if before is not None else stored.reported.number
        target = Target(service, call.wall(), sent, chars_max=checked.chars_max)
        if await call.transaction(stored.unchanged(name), await _writes(call, stored, name, target, args.url)):
            return Added(name, service, "added" if before is None else "replaced")
    raise Failed(_CONFLICT)


def _free_name(service: str, stored: _Stored) -> str:
    names = (service if number == 1 else f"{service}-{number}" for number in count(1))
    return next(name for name in names if name not in stored.targets)


async def _find_url(call: Call, stored: _Stored, url: str) -> str:
    """The target that has a URL already, and would get every message twice."""
    for name in stored.targets:
        with suppress(Missing):
            if await read_url(call.actor, name) == url:
                return name
    return ""


async def _writes(call: Call, stored: _Stored, name: str, target: Target, url: str) -> list[Operation]:
    encrypted = await call.ask(keys_actor(call), Encrypt(SECRETS_PREFIX + name, url.encode()), KEYS_S)
    return [
        commands.put(key_of(SECRETS, SECRETS_PREFIX + name), encrypted),
        commands.put(key_of(TARGETS, name), target.dump()),
        commands.delete(key_of(TESTS, name)),
        commands.put(REPORTED, stored.reported.dump()),
    ]


async def remove(call: Call, args: TargetArguments) -> bool:
    """Delete a target with its URL; with the last one, also all that was reported."""
    for _ in range(ATTEMPTS):
        stored = await call.read(_Stored)
        name = stored.known(args.name)
        steps = [commands.delete(key_of(SECRETS, SECRETS_PREFIX + name))]
        if len(stored.targets) == 1:
            steps.append(commands.delete_range(NOTIFY, prefix_end(NOTIFY)))
        else:
            steps += [commands.delete(key_of(below, name)) for below in (TARGETS, TESTS)]
            steps.append(commands.put(REPORTED, stored.reported.dump()))
        if await call.transaction(stored.unchanged(name), steps):
            return True
    raise Failed(_CONFLICT)


class TargetRow(Struct):
    """A target and its last result, which may be that of a test."""

    name: str
    service: str
    state: str  # untried, ok or failing
    added_at: float
    last_attempt_at: float | None
    error: str
    pending: int  # notices that it does not have yet
    next_attempt_at: float | None


async def list_targets(call: Call, _: Arguments) -> list[TargetRow]:
    """All targets."""
    stored = await call.read(_Stored)
    return [_row(stored, name, call.wall()) for name in stored.targets]


def _row(stored: _Stored, name: str, now: float) -> TargetRow:
    target = stored.targets[name]
    test = stored.test(name)
    last = delivery.last_result(target, test)
    at, error = (last.at, last.error) if last is not None else (None, "")
    state = "untried" if last is None else "failing" if error else "ok"
    pending = stored.reported.number - target.sent
    next_at = delivery.next_attempt_at(target, test, now) if pending else None
    return TargetRow(
        name=name,
        service=target.service,
        state=state,
        added_at=target.added_at,
        last_attempt_at=at,
        error=error,
        pending=pending,
        next_attempt_at=next_at,
    )


class TrialRow(Struct):
    """The result of a test, and the machine that has sent it."""

    name: str
    service: str
    machine: str
    error: str


async def send_tests(call: Call, args: TrialArguments) -> list[TrialRow]:
    """Send a message from this host to one target, or to all at once, and store the results."""
    stored = await call.read(_Stored)
    names = [stored.known(args.name)] if args.name else list(stored.targets)
    if not names:
        raise Missing("no notification target is configured; add one: argosy notify add URL")
    errors: dict[str, str] = {}

    async def attempt(name: str) -> None:
        try:
            url = await read_url(call.actor, name)
            errors[name] = (await _send(call, url, messages.trial(name, call.host.cluster))).error
        except Exception as error:  # reported in its row
            report_if_defect(error)
            errors[name] = str(error)

    for name in names:
        call.actor.start_task(attempt(name))
    while len(errors) < len(names):
        await call.actor.sleep(CHECK_S)
    current = await call.read(_Stored)
    for name in names:
        if name in current.targets and current.targets[name].added_at == stored.targets[name].added_at:
            exists = commands.compare(key_of(TARGETS, name), "version", "!=", 0)
            await call.transaction(
                [exists], [commands.put(key_of(TESTS, name), Result(call.wall(), errors[name]).dump())]
            )
    machine = call.fleet.machine_name(call.host.machine)
    return [TrialRow(name, stored.targets[name].service, machine, errors[name]) for name in names]
