"""Reads what a cluster has of an application, so that its Compose file keeps the meaning that it was deployed with."""

from __future__ import annotations

from actors.operator.verb import is_unknown_verb
from actors.operator.verbs import app as app_verbs
from actors.operator.verbs import unit as unit_verbs
from actors.operator.verbs.app_choice import WAITING, Waiting
from fleet.apps import project_networks
from fleet.apps.choices import Choice
from fleet.apps.deployed import SECOND_TRANSLATION, Deployed
from fleet.apps.project import Note, Project
from fleet.version import VERSION
from kernel.errors import BadRequest, Missing
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..machine_versions import machines_lacking
from ..session import ClientSession
from .data import checkout_of

_FAILURES = (RemoteError, ClientTimeout, UnreachableError)


def read_deployed(session: ClientSession, application: str) -> Deployed | None:
    """None if the application has no live release; exits if the cluster cannot tell."""
    query = app_verbs.DEPLOYED.query(application, client_version=VERSION)
    try:
        return session.try_fetch(query)
    except _FAILURES as error:
        if is_unknown_verb(error):
            return _from_units(session, application)
        return session.fetch(query)  # it explains the error, if that has not passed


def read_waiting(session: ClientSession, project: Project, is_named: bool = True) -> Waiting:
    """Return the remembered and suspended choices of a project's application.  Hosts before 0.7.0 know of none."""
    units = [f"{project.name}-{file}" for file in project.files if file.endswith(".container")]
    query = WAITING.query(project.name, units, is_named, checkout_of(project))
    try:
        return session.try_fetch(query)
    except _FAILURES as error:
        if is_unknown_verb(error):
            return Waiting()
        return session.fetch(query)  # it explains the error, if that has not passed


def networks_to_join(session: ClientSession, project: Project) -> list[Choice]:
    """A choice for each shared network of a project that Compose would have created for another application."""
    found = []
    for name in project.shared_networks:
        for owner, choice in project_networks.candidates(name):
            if owner != project.name and project_networks.is_used(choice.value, _texts_of(session, owner)):
                found.append(choice)
                break
    return found


def lost_isolation(session: ClientSession, project: Project) -> list[Note]:
    """A warning for each joined network that is internal for its owner.  Under Compose, that restricts all members."""
    found = []
    own = project.files.values()
    for name in project.shared_networks:
        for owner, choice in project_networks.candidates(name):
            is_open = project_networks.is_used(choice.value, own) and not project_networks.is_internal(
                choice.value, own
            )
            if is_open and project_networks.is_internal(choice.value, _texts_of(session, owner)):
                problem = f"the network {name} is internal only for {owner}, so these services can reach the outside"
                remedy = f"declare it with 'name: {name}' and 'internal: true' instead of 'external'"
                found.append(Note("", f"{problem}; {remedy}", is_warning=True))
    return found


def _texts_of(session: ClientSession, application: str) -> list[str]:
    """The files of another application's live release; none if the caller may not read them."""
    try:
        deployed = session.try_fetch(app_verbs.DEPLOYED.query(application))
    except _FAILURES as error:
        if isinstance(error, RemoteError) and error.code in (BadRequest.code, "forbidden"):
            return []
        deployed = read_deployed(session, application)
    return list(deployed.texts.values()) if deployed is not None else []


def _from_units(session: ClientSession, application: str) -> Deployed | None:
    """Hosts before 0.5.0 show the files of a release only one by one."""
    if not any(row.app == application and row.release for row in session.fetch(app_verbs.LIST.query())):
        return None
    texts = {}
    for row in session.fetch(app_verbs.STATUS.query(application)).services:
        try:
            texts[row.unit] = session.try_fetch(unit_verbs.CAT.query(row.unit))
        except _FAILURES as error:
            if not (isinstance(error, RemoteError) and error.code in (Missing.code, "forbidden")):  # it was destroyed
                texts[row.unit] = session.fetch(unit_verbs.CAT.query(row.unit))
    return Deployed(texts, has_checkout=not machines_lacking(session, SECOND_TRANSLATION))  # probably
