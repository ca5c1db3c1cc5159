"""Context files are copied between machines, and saved by their editors."""

from __future__ import annotations

from pathlib import Path

import pytest

from transport.context import Context, ContextError


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_file_from_another_system_means_the_same(tmp_path: Path, encoding: str) -> None:
    pem = "-----BEGIN X-----\nAA==\n-----END X-----\n"
    text = '# Zürich\nendpoints = ["a:1"]\n' + "".join(
        f'{key} = """\n{pem}"""\n' for key in ("ca", "certificate", "key")
    )
    (tmp_path / "context.toml").write_bytes(text.replace("\n", "\r\n").encode(encoding))
    context = Context.load(tmp_path / "context.toml")
    assert context.endpoints == ("a:1",)
    assert context.identity is not None and context.identity.key == pem.encode()


def test_a_file_without_an_end_is_refused(tmp_path: Path) -> None:
    (tmp_path / "context.toml").write_text('ca = "/dev/zero"\n')
    for path in (Path("/dev/zero"), tmp_path / "context.toml"):
        with pytest.raises(ContextError, match="larger than the limit"):
            Context.load(path)
