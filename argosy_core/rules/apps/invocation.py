"""How a release of a Compose project was deployed, so that advice can give the whole command.  Pure."""

from __future__ import annotations

from typing import Annotated
lazy import shlex

from msgspec import Meta

from ..records import Record

_Word = Annotated[str, Meta(max_length=200)]
_Words = Annotated[tuple[_Word, ...], Meta(max_length=20)]
#: The most characters of all words together, because the history has a record for each release.
_CHARS_MAX = 1000


class Invocation(Record, frozen=True, omit_defaults=True):
    """The options that every deployment must repeat.  Paths are relative to the project's folder."""

    #: The file for further settings.  Compose reads it by itself, unless ``files`` are named.
    override: _Word
    files: _Words = ()
    env_files: _Words = ()
    profiles: _Words = ()
    adopts_routes: bool = False
    is_named: bool = False
    #: The services with ``deploy.resources.limits``, beside which Compose refuses ``mem_limit``.
    with_deploy_limits: _Words = ()

    def __post_init__(self) -> None:
        if sum(map(len, (*self.files, *self.env_files, *self.profiles, *self.with_deploy_limits))) > _CHARS_MAX:
            raise ValueError(f"the options have more than {_CHARS_MAX} characters")

    def command(self, application: str, *options: str, with_override: bool = False) -> str:
        """Return the command that deploys the project from its folder.

        It has ``--name`` only if the last one had, because that option lets any project replace the application.
        """
        files = list(self.files)
        if files and with_override and self.override not in files:
            files.append(self.override)
        words = ["--name", application] if self.is_named else []
        for flag, values in (("--file", files), ("--env-file", self.env_files), ("--profile", self.profiles)):
            words += (word for value in values for word in (flag, value))
        if self.adopts_routes:
            words.append("--adopt-routes")
        return shlex.join(("argosy", "app", "deploy", ".", *words, *options))
