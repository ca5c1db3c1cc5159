"""The flags of the ``etcd`` entry point."""

from __future__ import annotations

import pytest

from cli.etcd_flags.parsing import UsageError, parse


@pytest.mark.parametrize(
    "flags",
    [
        "--initial-election-tick-advance",
        "--initial-election-tick-advance=false",
        "--grpc-keepalive-min-time 5s",
        "-experimental-corrupt-check-time=1h",
        "--election-tick-advance true --min-time 5s --corrupt-check-time 1h",  # as version 0.2.0 accepts them
    ],
)
def test_a_flag_without_effect_is_accepted(flags: str) -> None:
    assert parse([*flags.split(), "--name", "one"], {}).text("name") == "one"


@pytest.mark.parametrize("flag", ["--initial-", "--grpc-keepalive-", "--experimental-"])
def test_an_unknown_flag_is_a_usage_error(flag: str) -> None:
    with pytest.raises(UsageError, match=flag):
        parse([f"{flag}=x"], {})
