"""Blobs on a disk."""

from __future__ import annotations

from itertools import permutations
from pathlib import Path

import pytest

from argosy.drivers.images.layers import LayerFiles
from argosy.drivers.images.space import Space
from argosy_core.rules.images.manifest import digest_of
from kernel.errors import ArgosyError

DATA, TICKET, OTHER = b"0123456789", "a" * 32, "b" * 32
DIGEST = digest_of(DATA)


@pytest.fixture
def files(tmp_path: Path) -> LayerFiles:
    made = LayerFiles(tmp_path / "images", lambda _: Space(free=115, reserve=100))
    assert made.claim(TICKET, {DIGEST: len(DATA)}) == [DIGEST]
    return made


def test_a_blob_is_visible_once_it_is_complete_and_only_to_its_owner(files: LayerFiles, tmp_path: Path) -> None:
    for _ in range(2):  # a client repeats a piece whose answer was lost
        files.write(TICKET, DIGEST, 0, DATA[:4], False)
    assert files.read(DIGEST, 0, 100) is None
    for _ in range(2):
        files.write(TICKET, DIGEST, 4, DATA[4:], True)
    assert [files.read(DIGEST, offset, 5) for offset in (0, 5)] == [(DATA[:5], False), (DATA[5:], True)]
    assert (tmp_path / "images").stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    ("piece", "error"),
    [
        ((OTHER, DIGEST, 0, DATA, True), "push the image again"),
        ((TICKET, digest_of(b""), 0, b"", True), "does not have the size"),
        ((TICKET, DIGEST, 0, DATA + b"!", False), "does not have the size"),
        ((TICKET, DIGEST, 0, DATA[::-1], True), "has another digest"),
    ],
)
def test_only_what_was_claimed_is_stored(
    files: LayerFiles, piece: tuple[str, str, int, bytes, bool], error: str
) -> None:
    with pytest.raises(ArgosyError, match=error):
        files.write(*piece)
    assert not files.sizes()


@pytest.mark.parametrize("offsets", list(permutations((0, 3, 6))))
def test_pieces_may_overtake_each_other(files: LayerFiles, offsets: tuple[int, ...]) -> None:
    for offset in offsets:
        assert not files.sizes()
        files.write(TICKET, DIGEST, offset, DATA[offset:] if offset == 6 else DATA[offset : offset + 3], offset == 6)
    assert files.read(DIGEST, 0, 100) == (DATA, True)


def test_no_more_pieces_overtake_than_the_window_has(files: LayerFiles) -> None:
    window = files.survey({}).window
    for offset in range(1, window + 1):
        files.write(TICKET, DIGEST, offset, DATA[offset : offset + 1], False)
    with pytest.raises(ArgosyError, match="not in order"):
        files.write(TICKET, DIGEST, window + 1, DATA[window + 1 :], True)


def test_an_early_piece_is_verified_too(files: LayerFiles) -> None:
    files.write(TICKET, DIGEST, 4, DATA[:3:-1], True)
    with pytest.raises(ArgosyError, match="has another digest"):
        files.write(TICKET, DIGEST, 0, DATA[:4], False)
    assert not files.sizes()


def test_names_are_not_paths(files: LayerFiles) -> None:
    with pytest.raises(ArgosyError, match="is not a digest"):
        files.read("sha256:../pulled.json", 0, 1)
    with pytest.raises(ArgosyError, match="32 hexadecimal digits"):
        files.claim("../x", {})


def test_a_claim_reserves_its_room(files: LayerFiles) -> None:
    with pytest.raises(ArgosyError, match="would leave less than 100B free"):
        files.claim(OTHER, {digest_of(b""): 6})
    files.release(TICKET)
    files.claim(OTHER, {digest_of(b""): 6})


def test_a_blob_that_is_claimed_after_it_was_listed_stays(files: LayerFiles) -> None:
    files.write(TICKET, DIGEST, 0, DATA, True)
    assert files.unclaimed() == []
    files.release(TICKET)
    listed = files.unclaimed()
    files.claim(OTHER, {DIGEST: len(DATA)})
    files.release(OTHER)
    assert files.remove(listed) == 0
    assert files.remove(files.unclaimed()) == len(DATA)


def test_compressed_pieces_are_kept_only_while_the_disk_has_space_to_spare(tmp_path: Path) -> None:
    spaces = [Space(free=2**30, reserve=2**20)]
    files = LayerFiles(tmp_path, lambda _: spaces[-1])

    def piece(result: bytes) -> bytes:
        return files.compressed(DIGEST, 0, lambda: result)

    assert (piece(b"first"), piece(b"second")) == (b"first", b"first")
    assert not list(tmp_path.iterdir())
    files.survey({digest_of(b"large"): 2**30})
    assert (piece(b"after a push"), piece(b"again")) == (b"after a push", b"after a push")
    spaces.append(Space(free=2**20, reserve=2**20))
    assert files.shortage() > 0
    assert (piece(b"short"), piece(b"still short")) == (b"short", b"still short")
