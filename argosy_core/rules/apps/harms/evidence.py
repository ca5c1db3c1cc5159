"""What only the client can know about a project, and sends with its release."""

from __future__ import annotations

from msgspec import Struct

lazy from ..unset_use import UnsetUse


class LocalChanges(Struct, frozen=True):
    """The changes of a release in one mount that need a decision."""

    mount: str
    #: What they do, such as ``replace users.json``.
    effect: str
    #: Why they may be data, such as ``Git ignores them``.
    doubt: str
    #: A digest of the changes and their content, so that accepting them accepts no others.
    fingerprint: str


class Evidence(Struct, frozen=True, omit_defaults=True):
    """Facts from the workstation. A release that is derived from the live one, such as an update, has none."""

    #: The changes in writable mounts that may be the data of a local run.
    local_changes: tuple[LocalChanges, ...] = ()
    #: The uses of variables that have no value.
    unset: tuple[UnsetUse, ...] = ()
    #: By service whose ``user`` is empty, the id of its image's own user.
    image_uids: dict[str, int] = {}
    #: Only for a plan, which stores nothing: the secrets with the private values of the services, by name.
    private_values: dict[str, bytes] = {}
