"""An administrator accepts advice for good, but no failure."""

import pytest

from ..apps.stories.desk import open_desk


@pytest.fixture
def desk(tmp_path):
    with open_desk(tmp_path) as made:
        made.run("app deploy .")
        yield made


def ids(desk):
    return set(desk.site.ask("doctor", {})["order"])


def test_accepted_advice_leaves_every_view_until_it_is_withdrawn(desk):
    before = ids(desk)
    assert "  id: no-backup/shop.rows\n" in desk.run("doctor --skip health-checks", status=1)
    desk.run("doctor --accept no-health-check --accept no-backup/shop.rows")
    gone = before - ids(desk)
    assert gone == {"no-backup/shop.rows", *(f"no-health-check/shop-{one}.service" for one in ("web", "worker", "db"))}
    assert {one["id"] for one in desk.json("doctor")["accepted"]} == gone
    assert gone.isdisjoint(one["id"] for one in desk.json("app status shop")["findings"])
    assert desk.run("doctor --no-accept no-health-check") == "accepted advice: no-backup/shop.rows\n"
    assert before - ids(desk) == {"no-backup/shop.rows"}


def test_one_server_can_be_enough(desk):
    before = ids(desk)
    desk.run("doctor --accept one-server")
    assert {one.partition("/")[0] for one in before - ids(desk)} == {"quorum-margin", "obstacle"}
    assert "Survives the loss of any one machine: no" in desk.run("app status")
    desk.site.fleet.data["m1"]["shop.rows"] = b"rows"
    desk.edit("app:1", "app:2")
    assert "cannot be rolled back" not in desk.run("app deploy .")
    desk.run("doctor --no-accept one-server")
    desk.edit("app:2", "app:3")
    assert "cannot be rolled back" in desk.run("app deploy .")


def test_only_advice_can_be_accepted(desk):
    for failure in ("machine-lost/m1", "stopped", "storage"):
        assert "is a failure" in desk.run(f"doctor --accept {failure}", status=2)
    assert "is no id of advice" in desk.run("doctor --accept no-heartbeat --accept no-backups", status=2)
    assert "the accepted ids are: none" in desk.run("doctor --no-accept no-heartbeat", status=1)
