"""The question for the cluster's name, with which a deployment begins."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from argosy.cli.apps.cluster_name import read_name
from transport.client import ClientTimeout, UnreachableError


@pytest.mark.parametrize("error", [UnreachableError("no machine answers"), ClientTimeout("no answer")])
def test_it_is_repeated_if_the_cluster_was_away(error):
    session = Mock()
    session.try_fetch.side_effect = error
    session.fetch.return_value = SimpleNamespace(name="production")
    assert read_name(session) == "production"
