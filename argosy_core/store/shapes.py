"""Type checks for the arguments of the store's commands.

Releases before 0.12.0 logged any proposal, and all their peers refused a bad one. Those logs must still open. So a host
marks the origin of an entry whose command it has checked, and only a marked entry stops a peer that cannot apply it.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

Check = Callable[[Any], bool]


def data(value: Any) -> bool:
    """Whether a value is a byte string."""
    return type(value) is bytes


def text(value: Any) -> bool:
    """Whether a value is a string."""
    return type(value) is str


def number(value: Any) -> bool:
    """Whether a value is a non-negative 63-bit integer; a boolean is not."""
    return type(value) is int and 0 <= value < 2**63


def whole(value: Any) -> bool:
    """Whether a value is a signed 64-bit integer."""
    return type(value) is int and -(2**63) <= value < 2**63


def flag(value: Any) -> bool:
    """Whether a value is a boolean."""
    return type(value) is bool


def table(value: Any) -> bool:
    """Whether a value is a map."""
    return type(value) is dict


def optional(check: Check) -> Check:
    """A check that accepts None, and whatever ``check`` accepts."""
    return lambda value: value is None or check(value)


def each(check: Check) -> Check:
    """A check that accepts a list whose items all pass ``check``."""

    def are_all(value: Any) -> bool:
        if type(value) is not list:
            return False
        for item in value:  # noqa: SIM110 - a hot path
            if not check(item):
                return False
        return True

    return are_all


def compare(value: Any) -> bool:
    """``[key, target, operator, operand, end]``: values compare with bytes, the rest with numbers."""
    if type(value) is not list or not 4 <= len(value) <= 5 or not data(value[0]):
        return False
    operand_fits = data(value[3]) if value[1] == "value" else whole(value[3])
    targets = ("value", "create", "mod", "version", "lease")
    known = value[1] in targets and value[2] in ("=", "!=", "<", ">")
    return operand_fits and known and (len(value) == 4 or value[4] is None or data(value[4]))


def options(value: Any) -> bool:
    """Whether a value lists the fields of ``commands.Options`` in order."""
    if type(value) is not list or len(value) != 10 or type(value[9]) is not bool:
        return False
    numbers = (*value[:2], *value[5:9])
    orders = ("", "ascend", "descend")
    targets = ("key", "version", "create", "mod", "value")
    return all(map(number, numbers)) and value[2] in orders and value[3] in targets and flag(value[4])


def step(value: Any) -> bool:
    """Whether a value is an operation of a transaction."""
    if type(value) is not list or len(value) < 2 or not text(value[0]):
        return False
    verb = value[0]
    rest = value[2:]
    if verb == "txn":
        return len(value) == 4 and _compares(value[1]) and _steps(value[2]) and _steps(value[3])
    if not data(value[1]):
        return False
    if verb == "put":
        has_lease = len(rest) == 2 and rest[1] is not None
        return 1 <= len(rest) <= 2 and (rest[0] is None or data(rest[0])) and (not has_lease or number(rest[1]))
    if verb == "range":
        return len(rest) <= 2 and all(map(optional(data), rest[:1])) and all(map(options, rest[1:]))
    return verb == "delete" and len(rest) <= 1 and all(map(optional(data), rest))


_compares = each(compare)
_steps = each(step)
