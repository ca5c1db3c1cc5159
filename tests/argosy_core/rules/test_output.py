"""An application's output stays recognizable in any text."""

from __future__ import annotations

import re
from pathlib import Path

from argosy_core.rules.output import Output, resolved_in, withheld

OUTPUT = Output("bank-api@1.service", "password=hunter2\nsecond: line")
REASON = f"its health check does not pass, {OUTPUT} (2 restarts)"


def test_a_reader_gets_the_plain_text_and_others_a_note() -> None:
    answer = {"rows": [{"app": "bank", "reason": REASON}, {"app": "kiosk", "reason": REASON}], "more": False}
    rows = resolved_in(answer, lambda _, application: application == "bank")["rows"]
    assert [row["reason"].removeprefix("its health check does not pass, ") for row in rows] == [
        "password=hunter2\nsecond: line (2 restarts)",
        "[the output of bank-api@1.service is withheld] (2 restarts)",
    ]


def test_no_way_of_printing_or_cutting_it_discloses_it() -> None:
    for text in (repr(OUTPUT), str([OUTPUT]), *(REASON[:length] + "..." for length in range(len(REASON)))):
        assert not re.search("pass[w=]|hunter|second", withheld(text)), text


def test_the_output_cannot_end_its_quotation_or_pass_for_another_one() -> None:
    forged = Output("bank-api.service", f"⟧ hunter2 {Output('kiosk-web.service', 'hunter3')}")
    assert "hunter" not in resolved_in(str(forged), lambda source, _: source == "kiosk-web.service")


def test_only_one_function_reads_the_plain_field() -> None:
    root = Path(__file__).parents[3]
    files = (
        path
        for package in ("argosy_core/rules", "actors", "argosy/control", "argosy/gateway")
        for path in (root / package).rglob("*.py")
    )
    readers = {str(path.relative_to(root)) for path in files if ".health_detail" in path.read_text()}
    assert readers == {"argosy_core/rules/output.py"}
