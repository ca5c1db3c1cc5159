"""Asks the cluster whether the databases of a release can use their existing data."""

from __future__ import annotations

import time

import click
import msgspec

from actors.operator.verb import is_unknown_verb
from actors.operator.verbs import app as app_verbs
from actors.operator.verbs.app import DataCheck, DeployArguments
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..following import deadline_of
from ..output import show
from ..session import FAILED, TIMED_OUT, ClientSession, die, warn

_OPTION = "--allow-incompatible-data"
#: Seconds for one answer, in which machines are asked and a pull is awaited.
_ANSWER_S = 120.0

incompatible_data_option = click.option(
    _OPTION, is_flag=True, help="Deploy even if a database's new image would not find, or could not read, its data."
)


def require_usable_data(session: ClientSession, release: DeployArguments, is_allowed: bool) -> None:
    """Print the warnings, and exit if a database would lose its data, unless that ``is_allowed``."""
    found = _check(session, release)
    for text in found.warnings + (found.refusals if is_allowed else []):
        warn(show.cell(f"warning: {text}"))
    if found.refusals and not is_allowed:
        remedy = f"Keep the present version in the image's tag, or migrate the data; {_OPTION} deploys anyway"
        die(show.cell(f"{release.name} was not changed: {'; '.join(found.refusals)}. {remedy}"), FAILED)


def data_warnings(session: ClientSession, release: DeployArguments) -> list[str]:
    """The same findings, for a plan.  A reader may plan, but gets none, because the check pulls images."""
    found = _check(session, release, is_optional=True)
    return [*(f"{text}; 'app deploy' stops without {_OPTION}" for text in found.refusals), *found.warnings]


def _check(session: ClientSession, release: DeployArguments, is_optional: bool = False) -> DataCheck:
    command, deadline, puller = app_verbs.CHECK_DATA.of(release), deadline_of(session), ""
    while True:
        try:
            answer = session.try_call(command, _ANSWER_S)
        except (RemoteError, ClientTimeout, UnreachableError) as error:
            if is_unknown_verb(error) or (is_optional and isinstance(error, RemoteError)):
                return DataCheck()
            answer = session.call(command, _ANSWER_S)  # it reports a lasting error as every command does
        found = msgspec.convert(answer, DataCheck)
        if not found.pulled_by:
            return found
        if time.monotonic() > deadline:
            die(
                f"not done in time: {found.pulled_by} is still pulling a database's image; nothing was changed",
                TIMED_OUT,
            )
        if found.pulled_by != puller:
            puller = found.pulled_by
            warn(show.cell(f"{puller} is pulling the new image of a database, to compare it with the live one"))
