"""Checks the Argosy in a release where hosts of 0.11.0 may start its rollout, which do not."""

from __future__ import annotations

from contextlib import closing, suppress

from actors.operator.verbs import machine as machine_verbs
from actors.operator.verbs import release as release_verbs
from argosy_core.rules.updates import version_change
from argosy_core.rules.version import VERSION, is_older
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ...provision.upgrade import running_in
from ...session import FAILED, ClientSession, die

#: Seconds that a host has to answer.
_ANSWER_S = 10.0


def refuse_other_argosy(session: ClientSession, channel: str, version: str) -> None:
    """Exit if a release is too far from a machine's version, or needs another Python."""
    rows = session.fetch(machine_verbs.LIST.query())
    if not any(row.role != "agent" and is_older(row.argosy or VERSION, VERSION) for row in rows):
        return
    published = [row for row in session.call(release_verbs.LIST(channel=channel)) if row["version"] == version]
    machines = session.call(release_verbs.STATUS(channel=channel))["machines"]
    installing = [row["machine"] for row in machines if row["version"] != version]
    if not published or not installing:
        return
    manifest = _manifest(session, published[0]["manifest"])
    if manifest is None:
        die(f"no host that answers has version {version}, so it cannot be checked; publish it again", FAILED)
    if reason := version_change.refusal(manifest, running_in(rows), installing):
        die(reason, FAILED)


def _manifest(session: ClientSession, name: str) -> bytes | None:
    """Until the rollout, only the host through which a release was published has its manifest."""
    for endpoint in dict.fromkeys((session.endpoint, *session.endpoints)):
        with (
            closing(ClientSession(session.context, endpoint, session.timeout)) as host,
            suppress(RemoteError, ClientTimeout, UnreachableError),
        ):
            if manifest := host.try_call(release_verbs.CHUNKS_HERE(names=[name]), _ANSWER_S)["chunks"].get(name):
                return bytes(manifest)
    return None
