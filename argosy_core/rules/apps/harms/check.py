"""Collects the harms of a release."""

from __future__ import annotations

from collections.abc import Collection

from . import local_files, open_database, other_project, root_user, unset_variable
from .comparison import Comparison
from .harm import Harm

#: One module for each kind. Each has ``KIND``, and ``find``, which yields the harms of a comparison.
_MODULES = [local_files, other_project, open_database, unset_variable, root_user]
KINDS: tuple[str, ...] = tuple(module.KIND for module in _MODULES)


def harms_of(compared: Comparison, accepted: Collection[str] = ()) -> list[Harm]:
    """Return the harms of the new release, except those that the user has accepted."""
    found = (harm for module in _MODULES for harm in module.find(compared))
    return [harm for harm in found if not harm.is_covered_by(accepted)]
