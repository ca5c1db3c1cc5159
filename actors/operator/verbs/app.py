"""Verbs about applications and their releases."""

from __future__ import annotations

from msgspec import Struct

from fleet.apps.choices import ChoiceKey
from fleet.apps.data_search import Search
from fleet.apps.records import Checkout, Reading

from ..arguments import Arguments, FilesArguments
from ..verb import Verb


class AppArguments(Arguments, frozen=True):
    """A command about one application."""

    name: str

    def named_application(self) -> str:
        """The application in the arguments."""
        return self.name


class _DeployKeywords(FilesArguments, frozen=True, kw_only=True):
    """Keyword-only arguments, which leave the positions of the fields of subclasses as they were released."""

    #: A release that lacks any other choice of the live one is refused.
    dropped_choices: tuple[ChoiceKey, ...] = ()
    #: The deployment fails unless ``name`` is a clone.
    is_clone: bool = False


class DeployArguments(_DeployKeywords, frozen=True):
    """``files`` are in the application's namespace; ``replicas``: the number of instances of templates.

    ``is_named``: the operator has chosen the name; one that comes from a folder may be another project's too.
    ``search``: with it, the machines are searched for existing data.
    """

    name: str
    replicas: dict[str, int] = {}
    is_named: bool = True
    search: Search | None = None
    checkout: Checkout | None = None
    no_snapshot: bool = False
    backed_up: str = ""  # the id of a backup that has just been made for this release
    reading: Reading | None = None
    rehearsal: int = 0  # the run that has passed; the release is refused if that was canceled or overtaken

    def named_application(self) -> str:
        """The application in the arguments."""
        return self.name


class DataCheck(Struct, frozen=True):
    """What speaks against a release's images for the existing data: for certain, and perhaps."""

    refusals: list[str] = []
    warnings: list[str] = []
    pulled_by: str = ""  # the machine that is still pulling an image: ask again


class StatusArguments(AppArguments, frozen=True):
    """``since``: the token of an earlier answer; the next comes when it differs, or after ``within`` seconds."""

    since: str = ""
    within: float = 0.0
    sites: bool = False  # whether the answer lists them


class Site(Struct):
    """A route of an application, as a visitor meets it."""

    url: str
    host: str
    certificate: str  # acme, operator, internal, passthrough, pending, none, or the state of one that needs attention
    detail: str  # what keeps a browser from showing it
    addresses: list[str]  # of the ingresses; none if visitors come by way of others
    dns: str = ""  # the client adds what is wrong with the name


class RollbackArguments(AppArguments, frozen=True):
    """``to``: the number of a release; 0 for the one before."""

    to: int = 0


class DataRollbackArguments(RollbackArguments, frozen=True):
    """``before``: the release to undo, instead of ``to``.  ``leave``: volumes that keep their present data."""

    before: int = 0
    leave: tuple[str, ...] = ()
    no_keep: bool = False


class KeepArguments(AppArguments, frozen=True):
    """``releases``: how many the application keeps, with their images."""

    releases: int


class WaitArguments(AppArguments, frozen=True):
    """``within``: seconds to wait until it is done."""

    within: float = 60.0
    no_block: bool = False


class RemoveArguments(WaitArguments, frozen=True):
    """``volumes``, ``secrets``: whether those of the application are deleted too."""

    volumes: bool = False
    secrets: bool = False


PLAN = Verb("app.plan", DeployArguments)
#: Raises what ``app.deploy`` would raise about the name, before the client sends images and files.
CHECK_TARGET = Verb("app.check-target", DeployArguments)
CHECK_DATA = Verb("app.check-data", DeployArguments)
DEPLOY = Verb("app.deploy", DeployArguments)
ROLLBACK = Verb("app.rollback", RollbackArguments)
PLAN_DATA_ROLLBACK = Verb("app.plan-data-rollback", DataRollbackArguments)
DATA_ROLLBACK = Verb("app.data-rollback", DataRollbackArguments)
RESTART = Verb("app.restart", WaitArguments)
REMOVE = Verb("app.remove", RemoveArguments)
LIST = Verb("app.list", Arguments)
STATUS = Verb("app.status", StatusArguments)
RELEASES = Verb("app.releases", AppArguments)
KEEP = Verb("app.keep", KeepArguments)
DEPLOYED, DEPLOYED_SINCE = Verb("app.deployed", AppArguments), "0.5.0"
FAILURE_LOG = Verb("app.failure-log", AppArguments)
