"""Rehearsed releases and automatic updates get a maintenance window only on request, and only in production."""

from __future__ import annotations

from argosy_core.rules.apps.records import APPS, AppRecord
from argosy_core.rules.apps.rehearsals.records import REHEARSALS, Rehearsals

from .theatre import JOB, TEST, URL, container, theatre

__all__ = ["theatre"]
OFTEN = ("--every", "*:*:0/10")


def window(theatre):
    return AppRecord.load(theatre.fleet.leader().host.raft.view.store.live[APPS + b"shop"].value).window


def test_a_migration_that_fails_only_in_production_is_notified_with_the_way_out(theatre):
    theatre.ask("notify.add", {"name": "ops", "url": URL})
    theatre.crashes = lambda unit, version: unit == "shop-migrate.service"
    theatre.write(migrate=container(more=JOB), web=container(more="[Unit]\nAfter=migrate.service\n"))
    theatre.app("deploy", "--rehearse", "--maintenance", "--no-block")
    theatre.wait(lambda: any("migrate" in unit for unit, _ in theatre.started), 200)
    assert window(theatre) is None
    theatre.await_tidy()
    assert window(theatre).migration == 2 and "app maintenance off shop" in theatre.run("doctor").output
    assert "app maintenance off shop" in theatre.app("rehearsals", "1")
    theatre.wait(lambda: any("app maintenance off shop" in str(message) for message in theatre.hook.messages), 200)


def test_a_rehearsed_release_keeps_the_order_to_ignore_obstacles(theatre):
    def deployment():
        return AppRecord.load(theatre.fleet.leader().host.raft.view.store.live[APPS + b"shop"].value).deployment

    theatre.write(web=container(more="Environment=A=1\n"))
    theatre.app("deploy", "--rehearse", "--ignore-obstacles", "--no-block")
    theatre.wait(lambda: deployment() is not None, 200)
    assert deployment().is_forced


def test_a_schedule_has_a_window_until_it_is_told_otherwise(theatre):
    assert "maintenance" not in theatre.app("update", *OFTEN, *TEST)
    theatre.app("update", *OFTEN, "--maintenance")
    assert "in a maintenance window" in theatre.app("update", *OFTEN)
    theatre.publish("2")
    theatre.wait(lambda: window(theatre) is not None, 200)
    assert theatre.production() == ["1"]
    theatre.await_tidy()
    assert theatre.outcomes() == ["live"] and window(theatre) is None
    assert "maintenance" not in theatre.app("update", *OFTEN, "--no-maintenance")


def test_the_plan_says_that_a_backup_precedes_the_window(theatre):
    theatre.write(web=container(more="Volume=files:/files\n"))
    theatre.app("deploy")
    files = [
        {
            "name": "shop-web.service",
            "content": container(more="Volume=shop.files:/files\n[X-Argosy]\nApplication=shop\n"),
        }
    ]
    plan = theatre.ask("app.plan", {"name": "shop", "files": files, "maintenance": True, "backed_up": "later"})
    assert "run 'argosy app maintenance on shop' before you deploy" in str(plan["notes"])


def test_the_advice_of_an_open_window_becomes_notes_that_each_keep_their_command(theatre):
    theatre.crashes = lambda unit, version: unit == "shop-migrate.service"
    theatre.write(migrate=container(more=JOB), web=container(more="[Unit]\nAfter=migrate.service\n"))
    theatre.app("deploy", "--rehearse", "--maintenance", "--no-block")
    theatre.wait(lambda: window(theatre) is not None, 200)
    theatre.await_tidy()
    stored = theatre.fleet.leader().host.raft.view.store.live[REHEARSALS + b"shop"].value
    assert Rehearsals.load(stored).runs[-1].report.notes[-4:] == (
        "shop stays in maintenance, because release 2 may have changed the data",
        "There is no snapshot to return to. Deploy a version that works with the data as it is, or restore a backup: "
        "'argosy app backups shop'",
        "Then run 'argosy app maintenance off shop'",
        "Meanwhile the old release's workers run again, unless you run 'argosy app stop shop'",
    )
