"""Reads and changes the restart policies of containers that Argosy does not manage.  Everything here blocks."""

from __future__ import annotations

import logging
import threading
from collections.abc import Mapping
from contextlib import suppress

from kernel.ports.protocols import VolumeError

from ..containers.engine.client import QUERY_S_MAX, Engine, EngineUnavailable, Missing, Refused

logger = logging.getLogger("argosy.volumes")


def returning_policy(engine: Engine, container: str) -> str:
    """Return a container's restart policy if the engine's next start will start it, and otherwise an empty string.

    Only ``unless-stopped`` remembers a stop.  To ``on-failure``, a process that the stop has killed has failed.
    """
    try:
        info = engine.call(QUERY_S_MAX, lambda client: client.inspect_container(container))
    except Missing:
        return ""
    policy = info["HostConfig"]["RestartPolicy"]
    name = str(policy["Name"])
    has_failed = name == "on-failure" and info["State"]["ExitCode"] != 0
    if name in ("", "no") or not (name == "always" or has_failed or info["State"]["Running"]):
        return ""
    return f"{name}:{policy['MaximumRetryCount']}" if policy.get("MaximumRetryCount") else name


class RestartPolicies:
    """Switches restart policies off, and back on."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._lock = threading.Lock()
        self._switched_off_at: dict[str, int] = {}  # the revision, by container

    def switch(self, policies: Mapping[str, str], is_on: bool, revision: int) -> None:
        """See :meth:`kernel.ports.protocols.Volumes.switch_restarts`."""
        try:
            with self._lock:
                for container, policy in policies.items():
                    with suppress(Missing):
                        self._switch(container, policy, is_on, revision)
        except (EngineUnavailable, Refused) as error:
            raise VolumeError(str(error)) from None

    def _switch(self, container: str, policy: str, is_on: bool, revision: int) -> None:
        info = self._engine.call(QUERY_S_MAX, lambda client: client.inspect_container(container))
        name = info["Name"].lstrip("/")
        if is_on:
            is_untouched = info["HostConfig"]["RestartPolicy"]["Name"] == "no"
            if is_untouched and revision > self._switched_off_at.get(container, -1):
                self._set(container, policy)
                logger.info("the container %s has its restart policy %s again", name, policy)
            return
        if info["State"]["Running"]:
            raise VolumeError(f"the container {name} has been started again; stop it first")
        self._switched_off_at[container] = revision
        self._set(container, "no")
        logger.info("the restart policy %s of the container %s was switched off", policy, name)

    def _set(self, container: str, policy: str) -> None:
        name, _, retries = policy.partition(":")
        wanted = {"Name": name, "MaximumRetryCount": int(retries or 0)}
        self._engine.call(QUERY_S_MAX, lambda client: client.update_container(container, restart_policy=wanted))
