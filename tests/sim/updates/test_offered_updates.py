"""``machine add --bootstrap`` asks a person about security updates, and never a script."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy.cli.provision.security_updates import WINDOW

from ..shell import Shell, open_shell

QUESTION = "security updates automatically?"
BERLIN = "Sat 22:00 Europe/Berlin for 4h"


@pytest.fixture
def shell(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    """The command line at a terminal, in front of the cluster that the command is taken to have created."""
    monkeypatch.setattr("argosy.cli.provision.addition.add_machines", lambda *_: ["m1"])
    monkeypatch.setattr("argosy.cli.commands.clusters.install.can_ask", lambda: True)
    with open_shell() as shell:
        yield shell


def add(shell: Shell, keys: str, *options: str) -> str:
    result = shell.run("machine", "add", *options, "m1", stdin=keys.encode())
    assert result.exit_code == 0 and "m1" in result.stdout, result.output
    return result.stderr


def setting(shell: Shell) -> tuple[bool, list[str]]:
    policy = shell.ask("release.policy", {})
    return policy["security_updates"], list(policy["windows"])


@pytest.mark.parametrize(("keys", "window"), [("\n\n", WINDOW), (f"y\nat night\n{BERLIN}\n", BERLIN)])
def test_a_yes_enables_them_in_a_window_and_is_not_asked_for_again(shell: Shell, keys: str, window: str) -> None:
    assert QUESTION in add(shell, keys, "--bootstrap")
    assert setting(shell) == (True, [window])
    assert QUESTION not in add(shell, "", "--bootstrap")


@pytest.mark.parametrize("keys", ["n\n", "", "y\n"], ids=["no", "no answer", "no window"])
def test_without_a_whole_yes_they_stay_disabled(shell: Shell, keys: str) -> None:
    assert "'argosy machine updates enable'" in add(shell, keys, "--bootstrap")
    assert setting(shell) == (False, [])


def test_scripts_and_later_machines_get_no_question(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    said = add(shell, "y\n\n") + add(shell, "y\n\n", "--bootstrap", "--json")
    monkeypatch.setattr("argosy.cli.commands.clusters.install.can_ask", lambda: False)
    said += add(shell, "y\n\n", "--bootstrap")
    assert "security updates" not in said and setting(shell) == (False, [])
