"""Commands of health checks, as a host starts them."""

from __future__ import annotations

import asyncio
import errno
import os

import pytest
import uvloop

from argosy.drivers.units.probes import Prober
from argosy_core.rules.workloads import Probe

pytestmark = pytest.mark.slow("It checks what the simulator replaces, and needs no cluster.")


def verdict(command: str, user: str, patience: float = 60.0) -> tuple[bool, str]:
    """The result of a check with this command."""

    async def ask() -> tuple[bool, str]:
        prober = Prober(lambda _: None)
        told = await prober.run(Probe("exec", command, {"PATH": "/usr/bin:/bin"}, patience, user))
        await asyncio.gather(*prober._commands)  # it leaves nothing behind
        return told

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(ask())


@pytest.mark.skipif(os.geteuid() != 0, reason="only root starts processes of others; run it as root")
def test_a_check_runs_as_the_user_of_its_unit() -> None:
    """It has the unit's environment, so LD_PRELOAD would otherwise let an operator run code as root."""
    seen = 'sh -c \'test "$(id -un) $(id -gn) $(id -Gn) $USER" = "nobody nogroup nogroup nobody"\''
    assert verdict(seen, "nobody") == (True, "exit status 0")
    assert verdict("sh -c 'test $(id -u) = 0'", "") == (True, "exit status 0")
    well, told = verdict("true", "nobody-of-this-name")
    assert not well and "no such user" in told


def test_a_check_that_takes_too_long_is_ended() -> None:
    well, told = verdict("sleep 1000", "", 0.05)
    assert not well and told == "no answer within 0.05 s"


def _not_implemented(_: int) -> int:
    raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))


@pytest.mark.parametrize("lacking", ["Python", "kernel"])
def test_checks_need_no_pidfd(monkeypatch: pytest.MonkeyPatch, lacking: str) -> None:
    if lacking == "Python":
        monkeypatch.delattr(os, "pidfd_open", raising=False)
    else:
        monkeypatch.setattr(os, "pidfd_open", _not_implemented, raising=False)
    assert verdict("true", "") == (True, "exit status 0")
    assert verdict("sh -c 'exit 3'", "") == (False, "exit status 3")
    assert verdict("sleep 1000", "", 0.05) == (False, "no answer within 0.05 s")
