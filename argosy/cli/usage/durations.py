"""The type of the options that take a duration as a number."""

from __future__ import annotations

import math

import click

lazy from argosy_core.rules.unitfile import syntax

#: The seconds in each unit that a bare number may have.
_UNITS = {"seconds": 1, "days": 86_400}


class Duration(click.ParamType):  # type: ignore[type-arg]  # It is generic only in newer versions of click.
    """Takes a span like ``90s`` or ``1h30m``, or a bare number of ``unit``. The value is a number of that unit."""

    name = "duration"

    def __init__(
        self, minimum: float = -math.inf, maximum: float = math.inf, is_whole: bool = False, unit: str = "seconds"
    ) -> None:
        self._minimum = minimum
        self._maximum = maximum
        self._is_whole = is_whole
        self._unit = unit

    def convert(self, value: str | float, param: click.Parameter | None, ctx: click.Context | None) -> float:
        """Return the number, or fail with what is accepted."""
        try:
            number = self._parse(value)
        except ValueError:
            self.fail(f"{value!r} is not a duration like 90s, 1h30m or 7d, or a number of {self._unit}.", param, ctx)
        if number < self._minimum:
            self.fail(f"{value} is too short; the minimum is {self._minimum:,g} ({self._unit}).", param, ctx)
        if number > self._maximum:
            self.fail(f"{value} is too long; the maximum is {self._maximum:,.0f} ({self._unit}).", param, ctx)
        if self._is_whole and not number.is_integer():
            self.fail(f"{value} is not a whole number of {self._unit}.", param, ctx)
        return int(number) if self._is_whole else number

    def _parse(self, value: str | float) -> float:
        try:
            number = float(value)
        except ValueError:
            # Rounding makes 1.1h a whole number of seconds.
            number = round(syntax.duration(str(value)), 6) / _UNITS[self._unit]
        if math.isnan(number):
            raise ValueError(value)
        return number
