"""Tells an administrator what a compromised machine may know, and how to replace it."""

from __future__ import annotations

from collections.abc import Iterator

from actors.operator.verbs.machine import EXPOSURE, Exposure
from transport.client import ClientTimeout, UnreachableError
from transport.errors import RemoteError

from ...output.show import cell
from ...session import ClientSession

_MANUAL = "see 'After a stolen machine' in docs/concepts/security.md"


def fetch_advice(session: ClientSession, machine: str, name: str) -> list[str]:
    """Return the lines to print once a machine is removed.  A failure must not hold its removal up."""
    try:
        exposure = session.try_fetch(EXPOSURE.query(machine))
    except (RemoteError, ClientTimeout, UnreachableError) as error:
        return [cell(f"what {name} may know could not be listed ({error}); {_MANUAL}")]
    heading = f"if {name} was stolen or broken into, it may know the following; {_MANUAL}"
    return [cell(heading), *(f"- {cell(line)}" for line in _advice(exposure))]


def _advice(exposure: Exposure) -> Iterator[str]:
    if exposure.is_voter:
        yield (
            "the CA key, the whole store and the keys of all secrets. The CA cannot be replaced yet, and with it "
            "anybody who reaches the cluster is an administrator: move to a new cluster with 'argosy cluster snapshot "
            "restore', run 'argosy secret rotate' there, and replace all tokens of providers and notifications"
        )
    if exposure.units:
        yield f"the files, variables and local data of {', '.join(exposure.units)}: change the passwords in them"
    if exposure.secrets:
        yield (
            f"the secrets {', '.join(exposure.secrets)}: change each where it is accepted, and then deploy its "
            "application, or run 'argosy secret set NAME' and restart its units"
        )
    if exposure.logins:
        yield f"the logins of {', '.join(exposure.logins)}: revoke them there, and run 'argosy registry login'"
    if exposure.certificates:
        yield (
            f"the keys of the certificates {', '.join(exposure.certificates)}: 'argosy certificate renew NAME' makes a "
            "new key, and 'argosy certificate add' replaces your own. Argosy cannot revoke the old certificates yet: "
            "ask their issuer, or for internal ones run 'argosy certificate authority --replace'"
        )
    if exposure.backup_secrets:
        yield (
            f"the backups' {', '.join(exposure.backup_secrets)}, which open every backup with its secrets. A "
            "repository's master key cannot be replaced: cut the machine off from the repository, set new values with "
            "'argosy secret set NAME --force', and back up to a new repository"
        )
    if exposure.has_storage_key:
        yield (
            "the storage's key, which opens all replicated volumes. It cannot be replaced yet. Argosy's own storage "
            "answers only on the private network, which the machine has now left; if yours is an external Ceph, "
            "change the key there"
        )
    yield "whatever it could read from the ports of any container, and from open keys of the store"
