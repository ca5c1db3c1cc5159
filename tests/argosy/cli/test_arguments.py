"""Arguments that no command can send."""

import pytest

from argosy.cli.main import main
from argosy.cli.session import ClientSession
from transport.codec import encode


@pytest.mark.parametrize("words", [["kv", "get", "caf\udce9"], ["unit", "cat", "caf\udce9"]])
def test_an_argument_that_is_not_utf_8_is_named(monkeypatch, capsys, words):
    """Python gives such bytes to a program as lone surrogates."""
    monkeypatch.setattr(ClientSession, "try_ask", lambda _, verb, timeout=None, **args: encode(args))
    monkeypatch.setattr("argosy.cli.main.protect", lambda: None)
    monkeypatch.setattr("argosy.cli.main.garbage_collector.relax", lambda: None)
    monkeypatch.setattr("sys.argv", ["argosy", *words])
    with pytest.raises(SystemExit) as ended:
        main()
    assert ended.value.code == 2
    assert "argument 3 is not valid UTF-8" in capsys.readouterr().err
