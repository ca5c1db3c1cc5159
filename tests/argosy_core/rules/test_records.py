"""The records of machines, including those of other versions."""

from __future__ import annotations

import json

from argosy_core.rules.records import MachineRecord

BEFORE = {"name": "m1", "address": "a:1", "endpoint": "", "metadata": {"rack": "1"}, "version": "0.2.0", "engine": True}


def test_a_record_of_another_version_is_read() -> None:
    """Missing fields have defaults, and unknown fields are ignored."""
    record = MachineRecord.load(json.dumps({**BEFORE, "colour": "red"}).encode())
    assert (record.name, record.engine, record.engine_version, record.architecture) == ("m1", True, None, "")
    assert MachineRecord.load(record.dump()) == record
