"""Asks the cluster whether the databases of a release can use their existing data."""

from __future__ import annotations

from typing import NoReturn

import click

from actors.operator.verb import Query
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.app import DataCheck, DeployArguments
from transport.errors import RemoteError

from ..following import Advice, Follower, Pulse, deadline_of
from ..session import FAILED, ClientSession, die, warn
lazy from ..output import show

_OPTION = "--allow-incompatible-data"
#: Seconds for one answer, in which machines are asked and a pull is awaited.
_ANSWER_S = 120.0

incompatible_data_option = click.option(
    _OPTION, is_flag=True, help="Deploy even if a database's new image would not find, or could not read, its data."
)


def expect_check(session: ClientSession, release: DeployArguments) -> None:
    """Have the first question of the check sent with the next command."""
    session.expect(app_verbs.CHECK_DATA.query_of(release), timeout=_ANSWER_S)


def require_usable_data(session: ClientSession, release: DeployArguments, is_allowed: bool) -> list[str]:
    """Print and return the warnings, and exit if a database would lose its data, unless that ``is_allowed``."""
    found = _check(session, release)
    warnings = found.warnings + (found.refusals if is_allowed else [])
    for text in warnings:
        warn(show.cell(f"warning: {text}"))
    if found.refusals and not is_allowed:
        remedy = f"Keep the present version in the image's tag, or migrate the data; {_OPTION} deploys anyway"
        die(show.cell(f"{release.name} was not changed: {'; '.join(found.refusals)}. {remedy}"), FAILED)
    return warnings


def data_warnings(session: ClientSession, release: DeployArguments) -> list[str]:
    """The same findings, for a plan.  A reader may plan, but gets none, because the check pulls images."""
    found = _check(session, release, is_optional=True)
    return [*(f"{text}; 'app deploy' stops without {_OPTION}" for text in found.refusals), *found.warnings]


def _check(session: ClientSession, release: DeployArguments, is_optional: bool = False) -> DataCheck:
    return _CheckFollower(session, release, is_optional).follow()


class _CheckFollower(Follower[DataCheck]):
    """Repeats the check while a machine is pulling an image for it."""

    def __init__(self, session: ClientSession, release: DeployArguments, is_optional: bool) -> None:
        super().__init__(session)
        self.deadline = deadline_of(session)
        self._release = release
        self._is_optional = is_optional
        self._puller = ""

    def question(self) -> Query[DataCheck]:
        return app_verbs.CHECK_DATA.query_of(self._release)

    def read_state(self) -> DataCheck:
        try:
            return self.session.try_fetch(self.question(), _ANSWER_S)
        except RemoteError:
            if self._is_optional:
                return DataCheck()
            raise

    def observe(self, found: DataCheck) -> Pulse:
        if not found.pulled_by:
            return Pulse.FINISHED
        if found.pulled_by != self._puller:
            self._puller = found.pulled_by
            warn(show.cell(f"{self._puller} is pulling the new image of a database, to compare it with the live one"))
        return Pulse.ACTIVE

    def advice(self) -> Advice:
        return Advice(f"running {self._release.name}", f"argosy app status {self._release.name}")

    def leave(self, why: str, status: int) -> NoReturn:
        pull = f"; {self._puller} is still pulling a database's image" if self._puller else ""
        die(f"{why}{pull}; nothing was changed", status)
