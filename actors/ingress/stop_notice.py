"""Decides for how long an ingress keeps serving, with a failing health path, before a planned stop."""

from __future__ import annotations

import math

from argosy_core.rules.ingress.floating import FLOATING, Floating
from argosy_core.rules.ingress.front import Front
from argosy_core.rules.ingress.records import CONFIG

from ..store_client import StoreClient

#: Seconds for which an announcement holds.  It is repeated, so a stop that is called off leaves nothing behind.
VALID_S = 10.0
#: Seconds in which a floating address moves on the local network.
HANDOVER_S = 2


class StopNotice:
    """Nobody is waited for if the whole ingress is disabled, or if no balancer has asked the health path."""

    def __init__(self, owner: StoreClient) -> None:
        self.has_balancer = False
        self._owner = owner
        self._config = owner.mirror(CONFIG, is_single=True)
        self._floating = owner.mirror(FLOATING, is_single=True)
        self._valid_until = -math.inf

    def stop(self) -> None:
        """Stop following the store."""
        self._owner.drop_mirror(self._config)
        self._owner.drop_mirror(self._floating)

    @property
    def is_given(self) -> bool:
        """Whether the health path must fail."""
        return self._owner.now() < self._valid_until

    def give(self, front: Front) -> float:
        """Begin or continue the notice; returns its whole length in seconds."""
        self._valid_until = self._owner.now() + VALID_S
        floating = self._floating.items.get(FLOATING)
        if self._config.ready and not self._config.items:
            return 0
        if self.has_balancer or (floating is not None and Floating.load(floating.value).command):
            return front.stop_notice_s
        return 0 if floating is None else min(HANDOVER_S, front.stop_notice_s)

    def withdraw(self) -> None:
        """HAProxy starts again."""
        self._valid_until = -math.inf
