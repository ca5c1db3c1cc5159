"""A lost site and a broken link are each one finding of ``doctor``, and one alert."""

from __future__ import annotations

import json

from ..journeys.pool.admin import Admin
from ..journeys.pool.layouts import servers_in
from ..journeys.pool.model import OFFICE, SHOP, Pool


def check_only_failure(user: Admin, summary: str) -> None:
    output = user.enter("doctor").output
    assert [line for line in output.splitlines() if line.startswith("critical: ")] == [f"critical: {summary}"], output
    assert "restart" not in output.partition("\n\n")[0]


def test_a_lost_site_is_named_with_the_move_of_its_application(tmp_path) -> None:
    with Admin(tmp_path, Pool(1, servers_in("abc"), (OFFICE,), has_default_checks=True)) as user:
        user.set_up()
        machine = user.machine_of("web")
        summary = f"site {user.model.servers[machine].site} is lost"
        user.site.containers.sick = {(OFFICE, "web")}  # Its replacement takes long to pass its check.
        user.site.switch_off(machine)
        user.site.world.run(60)

        [message] = user.pager.target.messages
        assert message.title.endswith(summary)
        assert message.body.count("Trouble: ") == 1
        assert f"Consequence: {machine} is lost" in message.body
        assert f"{OFFICE} is moving to " in message.body
        assert "Consequence: the route office.test answers 503" in message.body
        assert "unit restart" not in message.body
        status = user.enter("app", "status", OFFICE).output
        assert f"{summary.capitalize()}. Restore the site's power" in status
        assert "unit restart" not in status
        check_only_failure(user, summary)


def test_a_broken_link_advises_no_restart_and_json_keeps_each_problem(tmp_path) -> None:
    with Admin(tmp_path, Pool(1, servers_in("abc"), (SHOP,))) as user:
        user.set_up()
        one, other = sorted(set(user.voters()) - {user.machine_of("leader")})
        user.site.cut_path(one, other)
        user.site.world.run(80)

        check_only_failure(user, f"the link between {one} and {other} is broken")
        assert user.pager.target.titles == [f"Argosy: the link between {one} and {other} is broken"]
        report = json.loads(user.enter("doctor", "--json").output)
        kinds = {problem["id"].partition("/")[0] for problem in report["problems"]}
        assert kinds >= {"unreachable", "quorum-margin", "machine-problem"}
