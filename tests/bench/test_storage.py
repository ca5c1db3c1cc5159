"""The judge of the storage's faults sees what it looks for."""

from bench.storage import history
from bench.storage.faults import KINDS, Fault
from bench.storage.history import Write

OLD = Write(0, 1, sent=1, acknowledged=2, server=0)
NEW = Write(0, 2, sent=8, acknowledged=9, server=7)


def test_only_acknowledged_writes_of_the_batch_count_as_lost() -> None:
    assert history.lost([OLD, NEW, NEW._replace(batch=1, number=3)], 0, [2, 4]) == {1}


def test_a_replaced_server_may_answer_late_but_take_no_new_write() -> None:
    late, second = OLD._replace(acknowledged=20), OLD._replace(sent=10, acknowledged=11)
    assert history.of_second_writers([OLD, NEW, late, second]) == [second]


def test_a_pause_begins_no_earlier_than_its_fault() -> None:
    assert [history.longest_pause([NEW, OLD], since) for since in (0, 3)] == [7, 6]


def test_a_full_run_has_every_kind_of_fault_until_the_failover() -> None:
    assert {fault.kind for fault in map(Fault.of, range(100)) if not fault.seconds} == set(KINDS) - {"link"}
