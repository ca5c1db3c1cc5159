"""A person at a terminal, during whose answer the cluster may change."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import Result

from .shell import Shell

OUT_OF_DATE = "what you were shown is out of date"


def agree(shell: Shell, line: str, meanwhile: Callable[[], object] = lambda: None, cwd: Path | None = None) -> Result:
    """Run a command in a terminal, and agree to its question or let its countdown pass."""
    questions = []
    with pytest.MonkeyPatch.context() as terminal:

        def answer(question: str, *_: object, **__: object) -> bool:
            questions.append(question)
            terminal.undo()  # Others have no terminal.
            meanwhile()
            return True

        terminal.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True)
        terminal.setattr("click.confirm", answer)
        terminal.setattr("argosy.cli.output.countdown.wait_for_cancel", answer)
        result = shell.run(*line.split(), cwd=cwd)
    assert questions, result.output
    return result


def assert_tied(shell: Shell, line: str, meanwhile: Callable[[], object], cwd: Path | None = None) -> None:
    """Check that a command is refused after a change during its question, and passes when it is repeated."""
    refused = agree(shell, line, meanwhile, cwd)
    assert refused.exit_code == 1 and OUT_OF_DATE in refused.stderr, refused.output
    repeated = agree(shell, line, cwd=cwd)
    assert repeated.exit_code == 0, repeated.output
