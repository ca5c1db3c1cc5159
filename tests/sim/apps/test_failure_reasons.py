"""A release that has failed is explained in one readable line, wherever its reason is shown."""

from __future__ import annotations

import pytest

from argosy_core.rules.workloads import HealthChanged

from .visited import Visited, site

__all__ = ["site"]

ERROR = "curl: (7) Failed to connect to localhost port 80"
OUTPUT = f"  % Total    % Received\n   Dload  Upload\n\r  0     0 --:--:--     0\n\x1b[31m{ERROR}\x1b[0m\n"


@pytest.mark.parametrize("site", [(1, 0)], indirect=True)
def test_the_last_line_of_a_check_explains_a_failed_release(site: Visited) -> None:
    def fail_check() -> None:
        site.runs[-1].shim.emit(HealthChanged("unhealthy", OUTPUT))

    site.begin()
    site.world.call_later(20, fail_check)
    for shown in (site.release("sick", 1), site.run(0, "status"), site.run(0, "releases")):
        assert f"its health check does not pass, {ERROR}" in shown
        assert "Dload" not in shown and "\\x" not in shown and "\x1b" not in shown
