"""The rules of automatic updates."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from argosy_core.rules.apps.rehearsals import updates
from argosy_core.rules.apps.rehearsals.data_formats import data_change, data_format
from argosy_core.rules.apps.rehearsals.records import (
    RUNS_KEPT,
    NewImage,
    Outcome,
    Purpose,
    Rehearsals,
    Run,
    Schedule,
    Sponsor,
)

OLD, NEW = (f"sha256:{char * 64}" for char in "ab")
IMAGE = NewImage("web:1", ("shop-web.service",), f"web:1@{OLD}", f"web:1@{NEW}")


@pytest.mark.parametrize(
    ("written", "pinned", "is_followed"),
    [
        ("nginx", "nginx", True),
        ("docker://r.test:5000/web:1", "r.test:5000/web:1", True),
        ("localhost/shop/web:main", "argosy.localhost/shop/web", True),
        (f"nginx:1@{OLD}", "nginx:1", False),
        ("web.build", "argosy.localhost/shop/web", False),
        ("mine:1", "argosy.localhost/shop/local/mine/1", False),
    ],
)
def test_only_tags_that_a_deployment_has_resolved_are_followed(written, pinned, is_followed):
    text = f"[Container]\nImage={written}\n[Container]\nImage={pinned}@{OLD}\n"
    assert updates.tag_of(text, f"{pinned}@{OLD}") == written * is_followed


def test_a_digest_keeps_its_age_through_an_outage_but_not_when_its_tag_moves_back():
    def state(record):
        return updates.judged(IMAGE, record, {}, 100, 1100).state

    seen = updates.noting(Rehearsals(), [updates.judged(IMAGE, Rehearsals(), {}, 100, 1000)], 1000)
    same = replace(IMAGE, new=IMAGE.old)
    assert state(seen) == state(updates.noting(seen, [updates.Tag(same, "unknown")], 1050)) == "new"
    assert state(updates.noting(seen, [updates.Tag(same, "current")], 1050)) == "waiting"


@pytest.mark.parametrize(
    ("tag", "old", "new", "said"),
    [
        ("postgres", "PG_MAJOR=15 PG_VERSION=15.4-1.pgdg120+1", "PG_MAJOR=15 PG_VERSION=15.5-1.pgdg120+1", ""),
        ("postgres", "PG_MAJOR=9.5", "PG_MAJOR=9.6", "from 9.5 to 9.6"),
        ("r.test/mine", "PG_MAJOR=17", "", "from 17 to an unknown one"),
        ("postgres:17", "PGDATA=/a", "PGDATA=/b", "data path from /a to /b"),
        ("mariadb", "MARIADB_VERSION=1:11.4.2+maria", "MARIADB_VERSION=1:11.4.3+maria", ""),
        ("mariadb:11", "MARIADB_VERSION=1:11.4.2+maria", "MARIADB_VERSION=1:11.8.1+maria", "from 11.4 to 11.8"),
        ("mysql", "MYSQL_MAJOR=9.7", "MYSQL_MAJOR=innovation MYSQL_VERSION=26.7.0-1", "from 9.7 to 26.7"),
        ("mysql", "MYSQL_MAJOR=innovation MYSQL_VERSION=9.1.0-1", "MYSQL_VERSION=9.2.0-1", "from 9.1 to 9.2"),
        ("redis", "REDIS_VERSION=7.2.1", "REDIS_VERSION=7.4.0", ""),
        ("couchdb:latest", "", "", "neither the image nor its tag"),
        ("redis:alpine", "", "", "neither the image nor its tag"),
        ("couchdb:3", "", "", ""),
        ("nginx", "NGINX_VERSION=1", "NGINX_VERSION=2", ""),
    ],
)
def test_a_new_data_format_is_noticed(tag, old, new, said):
    why = data_change(tag, ["/data"], ["/data/", "/tmp"], data_format(old.split()), data_format(new.split()))
    assert said in why if said else not why


def test_a_moved_volume_is_noticed():
    assert "from /data to /srv" in data_change("web", ["/data"], ["/srv"], {}, {})


def test_the_history_is_limited_and_keeps_the_last_result_of_each_purpose():
    failed = Run(Purpose.DRILL, Sponsor("root"), 0.0, 1, outcome=Outcome.FAILED)
    record = Rehearsals().adding(failed)
    for purpose in list(Purpose) * 20:
        record = record.adding(replace(failed, purpose=purpose, outcome=Outcome.CANCELED))
    assert (len(record.runs), record.last(Purpose.DRILL).number, record.runs[-1].number) == (3 * RUNS_KEPT + 1, 1, 61)


@pytest.mark.parametrize(("min_age", "pause"), [(600, 3600), (8 * 3600, 2 * 3600), (72 * 3600, 6 * 3600)])
def test_a_registry_is_asked_at_most_hourly_between_scheduled_runs(min_age: float, pause: float) -> None:
    schedule = Schedule("weekly", Sponsor("root", True, False), since=0.0, due=1e6, min_age=min_age)
    assert updates.next_time(Rehearsals(schedules={Purpose.UPDATE: schedule}), Purpose.UPDATE) == pause
