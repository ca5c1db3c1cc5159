"""Reads what a cluster has of an application, so that its Compose file keeps the meaning that it was deployed with."""

from __future__ import annotations

import msgspec

from actors.operator.verb import is_unknown_verb
from actors.operator.verbs import app as app_verbs
from actors.operator.verbs import unit as unit_verbs
from fleet.apps.deployed import SECOND_TRANSLATION, Deployed
from kernel.errors import Missing
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..machine_versions import machines_lacking
from ..session import ClientSession

_FAILURES = (RemoteError, ClientTimeout, UnreachableError)


def read_deployed(session: ClientSession, application: str) -> Deployed | None:
    """None if the application has no live release; exits if the cluster cannot tell."""
    try:
        answer = session.try_call(app_verbs.DEPLOYED(application))
    except _FAILURES as error:
        if is_unknown_verb(error):
            return _from_units(session, application)
        answer = session.call(app_verbs.DEPLOYED(application))  # it explains the error, if that has not passed
    deployed: Deployed | None = msgspec.convert(answer, Deployed | None)
    return deployed


def _from_units(session: ClientSession, application: str) -> Deployed | None:
    """Hosts before 0.5.0 show the files of a release only one by one."""
    if not any(row["app"] == application and row["release"] for row in session.call(app_verbs.LIST())):
        return None
    texts = {}
    for row in session.call(app_verbs.STATUS(application))["services"]:
        try:
            texts[row["unit"]] = session.try_call(unit_verbs.CAT(row["unit"]))
        except _FAILURES as error:
            if not (isinstance(error, RemoteError) and error.code in (Missing.code, "forbidden")):  # it was destroyed
                texts[row["unit"]] = session.call(unit_verbs.CAT(row["unit"]))
    return Deployed(texts, has_checkout=not machines_lacking(session, SECOND_TRANSLATION))  # probably
