"""The mark of tests that cannot work with the compiled modules. The merge check runs them uncompiled."""

import pytest

from argosy_core.store import raft

needs_interpreter = pytest.mark.skipif(
    raft.__file__.endswith(".so"),
    reason="compiled code ignores patched methods, reads attributes directly, and refuses interpreted subclasses",
)
