"""Which containers count as database servers, and on which directories."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.data.shared_data import Writer, overlaps, writer_of
from argosy_core.rules.unitfile import dialect, parser

DATA = "Volume=rows:/var/lib/postgresql/data\n"


@pytest.mark.parametrize(
    ("lines", "directories"),
    [
        (DATA + "Volume=/srv/dumps:/backups\nVolume=/srv/wal:/var/lib/postgresql/archive", {"rows"}),
        (DATA + "Exec=-c ssl=on", {"rows"}),
        (DATA + "Exec=sh -c 'chmod 600 /key && exec docker-entrypoint.sh postgres'", {"rows"}),
        (DATA + "Exec=sh -c 'while sleep 1d; do pg_dump -U postgres; done'", set()),
        (DATA + "Environment=PGDATA=/var/lib/postgresql/data/staging", {"rows/staging"}),
        ("Volume=/srv/pg:/pg\nEnvironment=PGDATA=/pg", {"/srv/pg"}),
        ("Volume=rows:/var/lib/postgresql/data:subpath=staging", {"rows/staging"}),
        ("Volume=rows:/var/lib/postgresql/data:ro", set()),
    ],
)
def test_only_the_data_directory_of_a_server_counts(lines: str, directories: set[str]) -> None:
    spec, _ = parser.load("db.service", dialect.marked(f"[Container]\nImage=postgres:15\n{lines}\n"))
    assert writer_of("shop", spec).databases == directories


def test_replicas_are_not_compared_pair_by_pair() -> None:
    def replicas(application: str, numbers: range) -> list[Writer]:
        writer = Writer(application, "", ("/var/log/web",), frozenset())
        return [writer._replace(unit=f"web@{number}.service", machines=frozenset([f"m{number}"])) for number in numbers]

    shop = replicas("shop", range(50))
    assert len(overlaps(shop, replicas("staging", range(40, 90)), ())) == 1
    assert not overlaps(shop, replicas("staging", range(50, 90)), ())
