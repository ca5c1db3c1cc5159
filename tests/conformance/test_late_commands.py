"""A member of ``etcd`` loads the commands of operators only when it gets the first one."""

from __future__ import annotations

import json

from ..real.cluster import port_offset, run_argosy
from .environment import etcd_under_test
from .members import Member


def test_the_first_command_and_the_first_refusal_arrive(tmp_path):
    with port_offset(1) as offset:
        member = Member(tmp_path, offset)
        with member.started(etcd_under_test(), *member.flags):
            member.await_health()
            member.put("key", "value")
            endpoint = ("--endpoint", member.peer_url.removeprefix("http://"))
            status = run_argosy(tmp_path, *endpoint, "cluster", "status", "--json")
            assert len(json.loads(status.stdout)["members"]) == 1
            assert run_argosy(tmp_path, *endpoint, "kv", "get", "key").stdout.strip() == "value"
            refused = run_argosy(tmp_path, *endpoint, "actor", "kill", "no/such/actor")
            assert refused.returncode
            assert "unknown machine" in refused.stderr
