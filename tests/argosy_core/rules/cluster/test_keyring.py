"""The keys of secrets: what is stored is ciphertext, bound to the secret's name."""

from __future__ import annotations

import pytest

from argosy_core.rules.cluster import keyring
from argosy_core.rules.cluster.keyring import Keyring, SecretError

FIRST, SECOND = "1" * 16, "2" * 16
NONCE = bytes(12)


def _ring(*ids: str) -> Keyring:
    return Keyring("".join(f"{name} {name * 4}\n" for name in ids))


def test_a_stored_secret_is_ciphertext() -> None:
    ring = _ring(FIRST)
    stored = ring.encrypt(FIRST, "db", b"hunter2", NONCE)
    assert b"hunter2" not in stored
    assert ring.decrypt("db", stored) == b"hunter2"


def test_a_secret_of_an_earlier_version_is_read_as_it_is() -> None:
    assert _ring().decrypt("db", b"hunter2") == b"hunter2"


def test_a_ciphertext_decrypts_only_under_its_own_name() -> None:
    ring = _ring(FIRST)
    stored = ring.encrypt(FIRST, "db", b"hunter2", NONCE)
    for name, changed in (("other", stored), ("db", stored[:-1] + b"\0"), ("db", stored[:30])):
        with pytest.raises(SecretError, match="argosy secret set"):
            ring.decrypt(name, changed)


def test_a_missing_key_is_named_with_the_remedy() -> None:
    stored = _ring(FIRST).encrypt(FIRST, "db", b"hunter2", NONCE)
    assert _ring(SECOND).lacks(stored) and not _ring(FIRST).lacks(stored)
    with pytest.raises(SecretError, match=rf"secret db .* key {FIRST}, .*argosy secret recover FILE"):
        _ring(SECOND).decrypt("db", stored)


def test_keys_are_exported_and_read_again(monkeypatch: pytest.MonkeyPatch) -> None:
    ring = _ring(FIRST)
    assert ring.add(_ring(FIRST, SECOND)) and not ring.add(_ring(SECOND))
    assert Keyring(ring.text()).keys == ring.keys == _ring(FIRST, SECOND).keys
    monkeypatch.setattr(keyring, "KEYS_MAX", 2)
    ring.add(_ring("3" * 16))
    assert list(ring.keys) == [SECOND, "3" * 16]


@pytest.mark.parametrize("text", ["x", f"{FIRST} 12", f"{FIRST}", "\x00"])
def test_an_invalid_keyring_is_refused_with_the_line_number(text: str) -> None:
    with pytest.raises(ValueError, match="line 2 is not a key"):
        Keyring(f"# comment\n{text}")
