"""Chooses the platform of builds that name none."""

from __future__ import annotations

import os
from dataclasses import replace
from functools import cached_property

from actors.operator.verb import Query
from actors.operator.verbs import image as image_verbs
from actors.operator.verbs.image import Resolution
from argosy_core.rules.images import manifest
from argosy_core.rules.unitfile.container.build_file import BuildFile
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ..session import ClientSession, warn
from . import docker


def query(application: str) -> Query[Resolution]:
    """Return the query for the platforms of the machines, and of an application's images."""
    return image_verbs.RESOLVE.query(application, [])


class DefaultPlatform:
    """The platform of the running release, or else the engine's own if a machine runs that, or else the machines'."""

    def __init__(self, session: ClientSession, application: str) -> None:
        self._session = session
        self._application = application

    def applied(self, build: BuildFile) -> BuildFile:
        """The build for that platform, unless the user has chosen one."""
        is_chosen = any(option.startswith("--platform=") for option in build.options)
        if is_chosen or os.environ.get("DOCKER_DEFAULT_PLATFORM") or not self._platform:
            return build
        return replace(build, options=[*build.options, f"--platform={self._platform}"])

    @cached_property
    def _platform(self) -> str:
        if not (native := docker.native_platform()):
            return ""
        try:
            cluster = self._session.try_fetch(query(self._application))
        except RemoteError, ClientTimeout, UnreachableError:  # the push reports it, and refuses an unfit image
            return ""
        platform = manifest.cross_platform(native, cluster.architectures, cluster.deployed_platforms)
        if platform:
            warn(f"building for the machines' {platform}; your engine is {native}, and must emulate it for RUN")
        return platform
