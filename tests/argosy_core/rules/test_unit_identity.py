"""The identity of a unit: ``Keys=`` of its file, and the form of its token."""

from __future__ import annotations

import pytest

from argosy_core.rules import unit_identity
from argosy_core.rules.unit_identity import KeyRight, has_bare_keys
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.syntax import UnitFileError

FILE = "[Service]\nExecStart=/bin/true\n[X-Argosy]\n"


def keys(*lines: str) -> list[KeyRight]:
    """What a unit's file with these ``Keys=`` says."""
    text = FILE + "".join(f"Keys={line}\n" for line in lines)
    return parser.load("api@7.service", text)[0].keys


def test_keys_name_subtrees_for_reading_and_writing() -> None:
    assert keys("/config/ read, /services/api write") == [KeyRight("/config"), KeyRight("/services/api", True)]
    assert keys("/a read", "/b read") == [KeyRight("/a"), KeyRight("/b")]
    assert keys("/a read", "", "/b read") == [KeyRight("/b")], "an empty line begins anew"
    assert keys("/ read") == [KeyRight("")]
    assert keys("/users/%i/ write") == [KeyRight("/users/7", True)]


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("/config/", "'/config/' is not KEY read or KEY write"),
        ("/config/ rw", "'/config/ rw' is not KEY read or KEY write"),
        ("/config/ read /services/ read", "separated by commas: /config/ read, /services/api/ write"),
        ("/a read,", "'' is not KEY read"),
        ("config prefix", "'config prefix' is not KEY read"),
        ("read prefix", "'read prefix' is not KEY read"),
        ("%%//b read prefix", "is not a key"),
        ("/_ read prefix", "Argosy's own"),
        ("/a//b read", "'/a//b' is not a key"),
        ("/_argosy/secrets read", "Argosy's own"),
        (", ".join(["/a read"] * 101), "keys_max: a unit has at most 100"),
    ],
)
def test_keys_that_are_refused(value: str, reason: str) -> None:
    with pytest.raises(UnitFileError, match="Keys") as refused:
        keys(value)
    assert reason in str(refused.value)


def test_a_key_needs_no_slash_and_a_prefix_is_kept_as_written() -> None:
    assert keys("traefik/ read, a write") == [KeyRight("traefik"), KeyRight("a", True)]
    assert keys("a read prefix, b/ write prefix") == [KeyRight("a", False, True), KeyRight("b/", True, True)]


@pytest.mark.parametrize("line", ["Keys=%i read prefix", "Keys=%i write", "Announce=services/a"])
def test_an_empty_key_and_an_announcement_without_a_slash_are_refused(line: str) -> None:
    with pytest.raises(UnitFileError, match="is not a key"):
        parser.load("a.service", f"{FILE}{line}\n")


@pytest.mark.parametrize(
    ("value", "is_new"),
    [
        *((value, False) for value in ("", "/ read", "/a* read, /prefix write", "%f read", "%S/a read")),
        *((value, True) for value in ("a read", "/a read, b/ write", "/a read prefix", "%p/ read", "%%h read")),
    ],
)
def test_keys_without_a_slash_or_with_prefix_are_bare(value: str, is_new: bool) -> None:
    assert has_bare_keys(value) == is_new


def test_no_secret_may_replace_the_token() -> None:
    with pytest.raises(UnitFileError, match="holds the unit's token"):
        parser.load("a.service", f"{FILE}Secret=db,target=.argosy-token\n")


def test_a_token_names_its_unit() -> None:
    token = unit_identity.make_token("0a", "api@a.b-1.service", "5ec")
    assert token == "argosy-unit.0a.api@a.b-1.service.5ec"
    assert unit_identity.holder(token) == ("0a", "api@a.b-1.service")
    stored = unit_identity.token_hash(token)
    assert unit_identity.is_token(token, stored)
    assert not unit_identity.is_token(token + "0", stored)
    assert not unit_identity.is_token(token, None)


@pytest.mark.parametrize("text", ["", "argosy-unit.", "argosy-unit.a.b", "argosy-unit..b.c", "argosy-access.a.b.c"])
def test_other_strings_name_no_unit(text: str) -> None:
    assert unit_identity.holder(text) is None
