"""The errors of a host that cannot join: what is wrong, and which command to run."""

from __future__ import annotations

from pathlib import Path

import pytest

from host.config import HostConfig
from host.join import join_cluster
from host.membership import HostError


@pytest.mark.parametrize(("token", "message"), [("", "--token is missing"), ("nonsense", "ID.SECRET.DIGEST")])
def test_a_join_without_a_valid_token(tmp_path: Path, token: str, message: str) -> None:
    """Missing and malformed tokens have different messages, which name the same command."""
    with pytest.raises(HostError, match=message) as refused:
        join_cluster(HostConfig(join=["127.0.0.1:1"], token=token), tmp_path)
    assert "'argosy cluster token'" in str(refused.value)
