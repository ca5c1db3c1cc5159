"""Lists and numbers in messages."""

from argosy_core.rules.wording import counted, first_lines, first_of


def test_only_what_exceeds_the_limit_is_counted():
    assert [first_of("abc"[:length], 2) for length in range(4)] == ["", "a", "a, b", "a, b and 1 more"]
    assert first_lines(["a", "b"], 2) == ["a", "b"]
    assert first_lines(["a", "b"], 1) == ["a", "and 1 more"]
    assert first_lines(["a", "b", "c"], 1, "changes") == ["a", "and 2 more changes"]


def test_only_one_is_singular():
    assert [counted(count, "day") for count in range(3)] == ["0 days", "1 day", "2 days"]
    assert counted(2, "note is", "notes are") == "2 notes are"
