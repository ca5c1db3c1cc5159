"""``RestartWith=`` in a release: a unit is replaced whenever one that it names is.  Pure.

The unit's file gets a comment with the hashes of those units.  The plan, the order and the rollback then treat the
restart as any other change.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from ..unitfile import dialect, names, parser
from ..unitfile.spec import RESTART_WITH, UnitSpec


def stamped(texts: Mapping[str, str], services: Mapping[str, UnitSpec]) -> dict[str, str]:
    """The new texts of the units that restart with others of the same release."""
    named = {
        unit: {other if other in services else names.parse(other).template for other in others} & services.keys()
        for unit, spec in services.items()
        if (others := spec.related.get(RESTART_WITH))
    }
    hashes = {other: parser.content_hash(texts[other]) for other in set[str]().union(*named.values())}
    found = {}
    for unit in named:
        if lines := [f"# restarts with {other} {hashes[other][:12]}\n" for other in sorted(_followed(unit, named))]:
            found[unit] = dialect.marked(f"{dialect.unmarked(texts[unit])}\n\n{''.join(lines)}", like=texts[unit])
    return found


def as_submitted(stored: str) -> str:
    """The file that a deployment turns into this text of a release."""
    own, _, stamps = (text := dialect.unmarked(stored)).rpartition("\n\n")
    return own if re.fullmatch(r"(# restarts with \S+ \w{12}\n)+", stamps) else text


def _followed(unit: str, named: Mapping[str, set[str]]) -> set[str]:
    """The units whose restart reaches this one, also through others."""
    seen = {unit}
    queue = [unit]
    while queue:
        further = named.get(queue.pop(), set()) - seen
        seen |= further
        queue += further
    return seen - {unit}
