"""Which voters the status of a cluster shows as answering."""

from __future__ import annotations

from ..shell import open_shell


def test_a_healthy_cluster_has_its_margin_also_just_after_the_leaders_quorum_check():
    with open_shell(3) as shell:
        shell.world.run(2)
        end = shell.world.now + 1.5
        while shell.world.now < end:
            assert shell.ask("cluster.status", {})["quorum_margin"] == 1
            shell.world.run(0.001)
