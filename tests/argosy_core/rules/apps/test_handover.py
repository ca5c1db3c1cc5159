"""The storage that unit files write to, and when it changes hands."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.order.handover import Handover, between
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.container import companions
from argosy_core.rules.volumes.writes import second_writers, written_by

BOX = "[Container]\nImage=r.example/db:1\n"
SHARE = "Volume=nas.volume:/d\n" + companions.embedded(
    "nas.volume", "[Volume]\nVolumeName=nas\nType=nfs\nDevice=:/export/db\nOptions=addr=filer,rw\n"
)


@pytest.mark.parametrize(
    ("lines", "storage"),
    [
        ("Volume=data:/d\nVolume=other:/o:ro\nVolume=/scratch\n", ("data",)),
        ("Volume=data-%i:/d\n", ("data-2",)),
        ("Volume=/srv/db/:/d\nVolume=/srv/log:/l:Z\nVolume=/srv/www:/w:ro\n", ("/srv/db", "/srv/log")),
        ("Mount=type=volume,source=data,target=/d\nMount=type=bind,source=/srv,target=/s,readonly\n", ("data",)),
        ("Volume=/var/run/docker.sock:/s\nVolume=/etc/localtime:/t\n[X-Argosy]\nWithVolumes=near\n", ()),
        ("[Service]\nStateDirectory=db\nCacheDirectory=db\n", ("/var/lib/db",)),
        (SHARE, ("filer:/export/db", "nas")),
    ],
)
def test_the_storage_of_a_file(lines: str, storage: tuple[str, ...]) -> None:
    parser.load("db@2.service", BOX + lines)
    assert written_by("db@2.service", BOX + lines) == storage


def test_a_directory_includes_what_is_below_it() -> None:
    for old, new in (("/srv", "/srv/db"), ("/srv/db", "/srv")):
        assert between({"a": [old]}, {"b": [new]}) == [Handover("a", "b", "/srv/db")]
    assert not between({"a": ["/srv/db"]}, {"b": ["/srv/db2"]})
    assert not between({"a": ["/srv/db"]}, {"a": ["/srv"], "b": ["/srv/db"]})


def test_a_single_writer_of_a_share_that_ignores_its_lease_gets_a_warning() -> None:
    def warnings(text: str) -> list[str]:
        return list(second_writers(parser.load_shared("db.service", text), text, 1, "stop-first"))

    assert "OnPartition=stop prevents that" in warnings(BOX + SHARE)[0]
    assert not warnings("[X-Argosy]\nOnPartition=stop\n" + BOX + SHARE)
