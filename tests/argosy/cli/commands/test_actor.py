"""``argosy actor`` explains each message, and refuses one that it cannot send before it connects."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from argosy.cli.main import cli
from argosy.control.handlers.monitoring.messages import TYPES, describe


@pytest.mark.parametrize("command", ["ask", "tell"])
def test_the_help_lists_each_message_with_its_fields(command: str) -> None:
    text = CliRunner().invoke(cli, ["actor", command, "--help"]).output
    assert [kind for kind in TYPES.values() if f" {describe([kind])} " not in text] == []


@pytest.mark.parametrize(
    ("message", "error"),
    [
        ("[1]", "not a JSON object"),
        (f'{{"to": {2**64}}}', "does not fit in 64 bits"),
        (r'{"to": "\ud800"}', "not valid Unicode"),
        ("[" * 100_000, "nests too deep"),
    ],
    ids=["list", "number", "text", "depth"],
)
def test_a_message_that_cannot_be_sent_is_a_usage_error(message: str, error: str) -> None:
    done = CliRunner().invoke(cli, ["--endpoint", "127.0.0.1:1", "actor", "tell", "m1/raft", message])
    assert (done.exit_code, error in done.output) == (2, True), done.output
