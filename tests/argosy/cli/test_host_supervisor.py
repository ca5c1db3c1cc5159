"""The supervisor of a local cluster leaves no host behind."""

from __future__ import annotations

from unittest.mock import Mock

from argosy.cli.provision import local_cluster


def test_a_host_that_is_still_loading_is_ended_before_anything_waits_for_it(tmp_path, monkeypatch):
    child = Mock()
    monkeypatch.setattr(local_cluster, "homes", lambda folder: [tmp_path / "m1"])
    monkeypatch.setattr(local_cluster, "launch", lambda home: child)
    monkeypatch.setattr(local_cluster, "stop_cluster", lambda folder: None)
    supervisor = local_cluster.HostSupervisor(tmp_path)
    supervisor.poll()
    supervisor.stop_all()
    assert [name for name, *_ in child.method_calls] == ["kill", "wait"]
