"""Every refusal of the ingress has its row in the one table."""

from __future__ import annotations

import re
from pathlib import Path

from argosy_core.rules.ingress.haproxy import refusals

#: The three ways in which a rule names its refusal: through ``_refuse``, in a line of HAProxy, and in Lua.
NAMED = re.compile(r'(?:_refuse\(\s*"|set-var\(txn\.reason\) str\(|set_var\("txn\.reason", ")([\w-]+)')


def test_the_rules_and_the_table_name_the_same_refusals() -> None:
    """Without a row, the request log would show the bare word."""
    sources = Path(refusals.__file__).parents[1].rglob("*.py")
    assert {word for source in sources for word in NAMED.findall(source.read_text())} == set(refusals.REFUSALS)
