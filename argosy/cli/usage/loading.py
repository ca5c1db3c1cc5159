"""Lets a group name a command without resolving its lazy import, because imports dominate the time of a short one."""

from __future__ import annotations

from collections import ChainMap, UserDict
from collections.abc import Callable, MutableMapping
from typing import Any

import click

#: By the name of each command, a function that returns it.
type Loaders = dict[str, Callable[[], click.Command]]


class _Loading(UserDict[str, Any]):
    def __getitem__(self, name: str) -> Any:
        return self.data[name]()


def on_demand(loaders: Loaders) -> MutableMapping[str, click.Command]:
    """Return the ``commands`` of a group, to which it may add others."""
    return ChainMap({}, _Loading(loaders))
