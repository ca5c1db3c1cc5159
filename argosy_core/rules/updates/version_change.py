"""Whether the Argosy in a release can run in a cluster.  Pure: the client decides it too, for hosts of 0.11.0."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from .. import window
from . import release


def refusal(manifest: bytes, running: Mapping[str, str], installing: Collection[str]) -> str:
    """Return why a release must not be rolled out, or an empty string.

    ``running`` has the version of Argosy by machine, and ``installing`` names the machines of the release's channel.
    """
    shipped = release.argosy_in(manifest)
    if not shipped.version:
        return ""
    launched = {name: running[name] for name in installing if shipped.is_alone and name in running}
    return window.refusal_to_install(shipped.version, running) or window.refusal_of_python(shipped.version, launched)
