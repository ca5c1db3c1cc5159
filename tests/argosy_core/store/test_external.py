"""The rules of a voter whose log is in a store outside the cluster."""

from __future__ import annotations

from msgspec import json

from argosy_core.store.external import HostLog, LogRecord, grants, has_lost, is_ahead, merge
from argosy_core.store.messages import Kind, Message
from argosy_core.store.protocol import EXTERNAL, Config
from argosy_core.store.raftlog import Entry, EntryKind


def entries(*terms: int) -> tuple[Entry, ...]:
    return tuple((term, EntryKind.COMMAND, b"four") for term in terms)


def append(before: int, before_term: int, *terms: int) -> Message:
    return Message(Kind.APPEND, "a", EXTERNAL, max(terms, default=1), before, before_term, 0, entries(*terms))


def request(kind: int, term: int, last: int, last_term: int, context: int = 0) -> Message:
    return Message(kind, "a", EXTERNAL, term, last, last_term, context=context)


def log(*terms: int) -> LogRecord:
    """A record of a log with entries of these terms."""
    merged = merge(LogRecord(), append(0, 0, *terms))
    assert merged is not None
    return merged.record


def terms_of(record: LogRecord) -> list[int]:
    return [record.term_at(index) for index in range(record.snapshot + 1, record.last + 1)]


def test_entries_are_added_once() -> None:
    record = log(1, 1, 2)
    assert (terms_of(record), record.size) == ([1, 1, 2], 12)
    again = merge(record, append(1, 1, 1, 2, 2))
    assert again is not None
    assert (again.first, again.entries, again.last) == (4, entries(2), 4)
    nothing_new = merge(again.record, append(1, 1, 1, 2))
    assert nothing_new is not None
    assert (nothing_new.entries, nothing_new.last, nothing_new.record) == ((), 3, again.record)


def test_entries_of_a_later_leader_replace_others() -> None:
    merged = merge(log(1, 1, 2, 2), append(2, 1, 3))
    assert merged is not None
    assert (merged.first, terms_of(merged.record)) == (3, [1, 1, 3])


def test_entries_that_do_not_follow_are_refused_with_a_hint() -> None:
    record = log(1, 1, 3, 3)
    assert merge(record, append(9, 3, 3)) is None
    assert merge(record, append(4, 2, 2)) is None
    assert record.hint(4, 2) == 2


def test_a_snapshot_replaces_the_log_before_it() -> None:
    record = log(1, 1, 2, 2).with_snapshot(2, 1, 5)
    assert (record.snapshot, record.pieces, terms_of(record), record.term_at(2)) == (2, 5, [2, 2], 1)
    beyond = log(1, 1).with_snapshot(7, 3, 1)
    assert (beyond.last, beyond.last_term, terms_of(beyond)) == (7, 3, [])
    assert json.decode(json.encode(record), type=LogRecord) == record


def test_a_vote_is_given_once_in_a_term_and_only_to_a_complete_log() -> None:
    record = log(1, 2)
    assert grants(record, "", request(Kind.VOTE, 3, 2, 2))
    assert not grants(record, "", request(Kind.VOTE, 3, 1, 1)), "it lacks an entry"
    voted = LogRecord(term=3, vote="b", last=2, spans=record.spans)
    assert not grants(voted, "", request(Kind.VOTE, 3, 2, 2))
    assert grants(LogRecord(term=3, vote="a", last=2, spans=record.spans), "", request(Kind.VOTE, 3, 2, 2))


def test_a_leader_that_is_alive_is_deposed_only_on_purpose() -> None:
    record = log(1)
    for kind in (Kind.PRE_VOTE, Kind.VOTE):
        assert not grants(record, "b", request(kind, 2, 1, 1))
        assert grants(record, "a", request(kind, 2, 1, 1))
        assert grants(record, "b", request(kind, 2, 1, 1, context=1))


def test_only_a_commit_or_a_term_that_the_store_lacks_proves_a_loss() -> None:
    record = log(1, 2).in_term(2)
    assert not has_lost(record, [HostLog(term=3, end=(2, 9), commit=2, is_current=True)])
    assert has_lost(record, [HostLog(term=2, end=(2, 3), commit=3, is_current=True)])
    assert has_lost(record, [HostLog(term=3, end=(3, 2), commit=0, is_current=False)])


def test_the_log_is_incomplete_until_it_has_an_entry_of_a_leader_elected_after_the_loss() -> None:
    record = log(1).after_loss(4)
    partly, fully = merge(record, append(1, 1, 4)), merge(record, append(1, 1, 4, 6))
    assert partly is not None and fully is not None
    assert record.term == 5 and record.is_incomplete and partly.record.is_incomplete
    assert not fully.record.is_incomplete


def test_a_host_of_the_previous_version_is_ahead_by_its_commit_index() -> None:
    """It does not say where its log ends."""
    host = HostLog(term=2, end=(0, 0), commit=7, is_current=True)
    assert is_ahead(host, request(Kind.VOTE, 3, 6, 2))
    assert not is_ahead(host, request(Kind.VOTE, 3, 7, 2))


def test_hosts_may_lead_where_an_external_store_votes() -> None:
    hosts = frozenset("ab")
    config = Config(frozenset({EXTERNAL}), hosts)
    assert config.hosts == hosts
    assert config.may_lead("a")
    assert not config.may_lead(EXTERNAL)
    assert not Config(frozenset("a"), frozenset("b")).may_lead("b")
    assert Config(hosts, outgoing=frozenset({EXTERNAL})).hosts == hosts
