"""The calls of a cluster, by subject."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from typing import Self

import msgspec

from actors.operator.arguments import UnitFile
lazy from actors.operator.verbs import kv, machine, unit
lazy from actors.operator.verbs.apps import app

from .answers import App, AppStatus, Deployment, Key, Machine, Unit
from .connection import Connection


def connect(context: str | os.PathLike[str] = "", *, endpoint: str = "", timeout: float = 60.0) -> Cluster:
    """The cluster of a context file or an endpoint; without either, the one that the command ``argosy`` would use.

    The first call opens the connection.  ``timeout``: the seconds for which a call waits.
    """
    if not context and not endpoint:
        context = os.environ.get("ARGOSY_CONTEXT", "")
        endpoint = os.environ.get("ARGOSY_ENDPOINT", "")
    return Cluster(Connection(os.fspath(context), endpoint, timeout))


class Cluster:
    """What :func:`connect` returns.  Calls block: use one for each thread."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self.apps = Apps(connection)
        self.units = Units(connection)
        self.machines = Machines(connection)
        self.keys = Keys(connection)

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _Subject:
    def __init__(self, connection: Connection) -> None:
        self._call = connection.call
        self._run = connection.run
        self._timeout = connection.timeout


class Apps(_Subject):
    """The applications of a cluster."""

    def list(self) -> Sequence[App]:
        """All applications."""
        return self._call(app.LIST(), list[App])

    def status(self, name: str) -> AppStatus:
        """One application, with its units and releases."""
        return self._call(app.STATUS(name), AppStatus)

    def deploy(
        self,
        path: str | os.PathLike[str],
        *,
        name: str = "",
        profiles: Sequence[str] = (),
        pull: bool = False,
        accept: Sequence[str] = (),
    ) -> Deployment:
        """Deploy a Compose project or a folder of unit files, however long it takes; raises if the release fails.

        A release that would do harm is refused, unless ``accept`` names that as the option ``--accept`` does.
        """
        options = [f"--name={name}", *(f"--profile={one}" for one in profiles), *(["--pull"] if pull else [])]
        options += (f"--accept={one}" for one in accept)
        return self._run(["app", "deploy", "--json", *options, "--", os.fspath(path)], Deployment)

    def rollback(self, name: str, *, to: int = 0, old_routes: bool = False) -> Deployment:
        """Roll back to a release, by default the previous one, however long it takes.

        Routes keep their present protections, unless ``old_routes`` is set.
        """
        options = ["--old-routes"] if old_routes else []
        return self._run(["app", "rollback", "--json", f"--to={to}", *options, "--", name], Deployment)

    def restart(self, name: str) -> Sequence[Unit]:
        """Restart the services in the order of a release, and wait for as long as that makes progress."""
        return self._call(app.RESTART(name, within=self._timeout, awaits_starts=True), list[Unit])

    def remove(self, name: str, *, volumes: bool = False, secrets: bool = False) -> None:
        """Destroy an application; its volumes and secrets are deleted only on request."""
        self._call(app.REMOVE(name, within=self._timeout, volumes=volumes, secrets=secrets), object)


class _Submitted(msgspec.Struct):
    warnings: list[str]


class Units(_Subject):
    """The units of a cluster.  Names may have ranges, as in ``web@{1..3}``."""

    def list(self) -> Sequence[Unit]:
        """All units."""
        return self._call(unit.LIST(), list[Unit])

    def submit(self, files: Mapping[str, str], *, replace: bool = False) -> Sequence[str]:
        """Store unit files, given as texts by name; returns the warnings."""
        given = [UnitFile(name, text) for name, text in files.items()]
        return self._call(unit.SUBMIT(given, replace=replace), _Submitted).warnings

    def cat(self, name: str) -> str:
        """The text of a unit's file."""
        return self._call(unit.CAT(name), str)

    def start(self, *names: str) -> Sequence[Unit]:
        """Start units, and wait until they run."""
        return self._call(unit.START([*names], within=self._timeout), list[Unit])

    def stop(self, *names: str) -> Sequence[Unit]:
        """Stop units, and wait until they have stopped."""
        return self._call(unit.STOP([*names], within=self._timeout), list[Unit])

    def restart(self, *names: str) -> Sequence[Unit]:
        """Restart units, all at once."""
        return self._call(unit.RESTART([*names], within=self._timeout), list[Unit])

    def destroy(self, *names: str) -> None:
        """Stop units, and delete their files."""
        self._call(unit.DESTROY([*names], within=self._timeout), object)


class _Drained(msgspec.Struct):
    left: list[str]


class Machines(_Subject):
    """The machines of a cluster."""

    def list(self) -> Sequence[Machine]:
        """All machines."""
        return self._call(machine.LIST(), list[Machine])

    def drain(self, name: str, *, reason: str = "") -> Sequence[str]:
        """Move the units off a machine; returns those that are left."""
        return self._call(machine.DRAIN(name, reason=reason, within=self._timeout), _Drained).left

    def undrain(self, name: str) -> None:
        """Let a machine take units again."""
        self._call(machine.UNDRAIN(name), object)


class _Listed(msgspec.Struct):
    items: list[object]


class Keys(_Subject):
    """The keys of the cluster's store."""

    def get(self, key: str) -> Key | None:
        """One key; None if it does not exist."""
        found = self._call(kv.GET(key), object)
        return None if found is None else _key(found)

    def list(self, prefix: str = "/", *, limit: int = 10_000) -> Sequence[Key]:
        """The first ``limit`` keys with a prefix, in order."""
        return [_key(item) for item in self._call(kv.LIST(prefix, limit=limit), _Listed).items]

    def put(self, key: str, value: str | bytes, *, ttl: float | None = None) -> int:
        """Write a key, which expires after ``ttl`` seconds; returns the store's revision."""
        return self._call(kv.PUT(key, value, ttl=ttl), dict[str, int])["revision"]

    def delete(self, key: str, *, prefix: bool = False) -> int:
        """Delete a key, or all with that prefix; returns their number."""
        return self._call(kv.DELETE(key, prefix=prefix), dict[str, int])["deleted"]


def _key(answer: object) -> Key:
    """Hosts send a value as text if it is UTF-8."""
    fields = msgspec.convert(answer, dict[str, object])
    value = fields["value"]
    return msgspec.convert(fields | {"value": value.encode() if isinstance(value, str) else value}, Key)
