"""Reads what a cluster has of an application, so that its Compose file keeps the meaning that it was deployed with."""

from __future__ import annotations

from actors.operator.verb import Query
from actors.operator.verbs.apps import app as app_verbs
from actors.operator.verbs.apps.choice import WAITING, Waiting
from argosy_core.rules.apps.choices import Choice
from argosy_core.rules.apps.deployed import Deployed
from argosy_core.rules.apps.project import Note, Project
from argosy_core.rules.apps.records import Checkout
from argosy_core.rules.version import VERSION
from kernel.errors import BadRequest
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError
lazy from argosy_core.rules.apps import project_networks

from ..session import ClientSession

_FAILURES = (RemoteError, ClientTimeout, UnreachableError)


def deployed_query(application: str) -> Query[Deployed | None]:
    """Return the query of :func:`read_deployed`."""
    return app_verbs.DEPLOYED.query(application, client_version=VERSION)


def read_deployed(session: ClientSession, application: str) -> Deployed | None:
    """None if the application has no live release; exits if the cluster cannot tell."""
    return session.fetch(deployed_query(application))


def waiting_query(project: Project, checkout: Checkout, is_named: bool = True) -> Query[Waiting]:
    """Return the query for the remembered and suspended choices of a project's application."""
    units = [f"{project.name}-{file}" for file in project.files if file.endswith(".container")]
    return WAITING.query(project.name, units, is_named, checkout)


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
