"""Private files are stored encrypted, and reach their units all the same."""

from __future__ import annotations

import pytest

from argosy.cli.files.sources import packed, read_source
from argosy_core.rules.files.archive import split
from argosy_core.rules.files.privacy import is_private, key_of_piece
from argosy_core.rules.files.records import PIECES
from argosy_core.rules.records import EncryptedSecret

from .site import ON_AGENT, open_site, stored

MARKER = b"define('DB_PASSWORD', 'MARKER')"
UNIT = "[Service]\nExecStart=/bin/serve\n[X-Argosy]\nFile=data\n"


@pytest.fixture
def site():
    with open_site() as shell:
        yield shell


def start(site, folder, mode, more="", data=MARKER):
    (folder / "data").mkdir(0o755, exist_ok=True)
    (folder / "data/config.php").write_bytes(data)
    (folder / "data/config.php").chmod(mode)
    (folder / "web.service").write_text(UNIT + more)
    done = site.run("unit", "start", folder / "web.service")
    assert done.exit_code == 0, done.output
    return done.output


def is_exposed(site):
    return any(MARKER in piece for piece in stored(site, PIECES).values())


def keys(site):
    return {key_of_piece(piece) for piece in stored(site, PIECES).values()}


@pytest.mark.parametrize(
    ("name", "mode", "data", "expected"),
    [
        (b"config.php", 0o600, b"", True),
        (b"config.php", 0o640, b"", True),
        (b"config.php", 0o644, b"", False),
        (b".env", 0o644, b"", True),
        (b".env.example", 0o644, b"", False),
        (b"bundle.pem", 0o644, b"certificate\n" * 500 + b"-----BEGIN EC PRIVATE KEY-----", True),
    ],
    ids=lambda value: "" if isinstance(value, bytes) and len(value) > 20 else None,
)
def test_what_is_private(name, mode, data, expected):
    assert is_private(name, mode, data) == expected


@pytest.mark.parametrize("place", ["[X-Fleet]\nMachineID=m1\n", ON_AGENT], ids=["voter", "agent"])
def test_a_private_file_is_encrypted_and_its_unit_starts(site, tmp_path, place):
    """A machine verifies the digest of what it gets, so the start shows that it got the content."""
    assert "in the clear" not in start(site, tmp_path, 0o600, place)
    assert stored(site, PIECES) and not is_exposed(site)
    first = keys(site)
    assert "0 secrets" in site.ok("secret", "rotate")
    assert keys(site).isdisjoint(first) and "" not in keys(site)
    site.ok("unit", "unload", "web")
    site.ok("unit", "start", "web")


def test_the_same_file_is_encrypted_once_it_is_private_and_nothing_restarts(site, tmp_path):
    start(site, tmp_path, 0o644)
    before = site.ask("unit.records", {"units": ["web"]})
    assert is_exposed(site)
    start(site, tmp_path, 0o600)
    assert not is_exposed(site) and site.ask("unit.records", {"units": ["web"]}) == before


def test_earlier_versions_of_a_private_file_are_encrypted_with_it(site, tmp_path):
    start(site, tmp_path, 0o644)
    (tmp_path / "data/config.php").chmod(0o600)
    (tmp_path / "data/new").write_text("another version")
    (tmp_path / "public").write_text("for everybody")
    (tmp_path / "web.service").write_text(UNIT + "File=public\nUpdate=monitor 0s\n")
    for _ in range(2):
        site.ok("unit", "update", tmp_path / "web.service")
        assert not is_exposed(site) and any(b"for everybody" in piece for piece in stored(site, PIECES).values())
    site.ok("unit", "rollback", "web")


def test_a_public_piece_that_looks_encrypted_arrives(site, tmp_path):
    lookalike = EncryptedSecret("0" * 16, b"n" * 12, b"c").dump().ljust(64, b".")
    for shift in range(64):  # at one of these, it begins the second piece
        data = b"." * shift + lookalike * 4200
        (tmp_path / "probe").write_bytes(data)
        if key_of_piece(split(packed(read_source(tmp_path / "probe")))[1]):
            break
    else:
        pytest.fail("no piece looks encrypted")
    (tmp_path / "web.service").write_text(UNIT.replace("=data", "=probe"))
    site.ok("unit", "start", tmp_path / "web.service")
