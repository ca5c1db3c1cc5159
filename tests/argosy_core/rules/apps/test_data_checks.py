"""What stops the deployment of a database's new image, and what only warns."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.data.data_checks import Database, compare
from argosy_core.rules.apps.rehearsals import updates
from argosy_core.rules.apps.rehearsals.data_formats import c_library
from argosy_core.rules.apps.rehearsals.records import NewImage, Rehearsals
from argosy_core.rules.unitfile import parser
from argosy_core.rules.unitfile.dialect import marked

DATA = "/var/lib/postgresql/data"


def database(image, lines, **data_format):
    spec = parser.load_shared("shop-db.service", marked(f"[Container]\nImage={image}\n{lines}\n"))
    return Database(spec, (), data_format)


def postgres(major, path=DATA, lines=f"Volume=pg:{DATA}", image="postgres"):
    return database(image, lines, PG_MAJOR=str(major), PGDATA=path)


def mysql(version):
    return database("mysql", "Volume=my:/var/lib/mysql", MYSQL_MAJOR=version)


def mongo(version):
    return database("mongo", "Volume=docs:/data/db", MONGO_MAJOR=version)


OWN_PATH = f"Volume=pg:{DATA}\nEnvironment=PGDATA={DATA}"


@pytest.mark.parametrize(
    ("old", "new", "words"),
    [
        (postgres(17), postgres(18, "/var/lib/postgresql/18/docker"), "behind in pg"),
        (postgres(17), postgres(17, lines=f"Volume=other:{DATA}"), "behind in pg"),
        (postgres(16), postgres(17), "cannot read the files of version 16"),
        (postgres(17), postgres(18, "/elsewhere", OWN_PATH), "cannot read"),
        (mysql("8.4"), mysql("8.0"), "cannot read"),
        (mysql("5.7"), mysql("8.4"), "cannot read"),
        (mongo("6.0"), mongo("8.0"), "cannot read"),
        (mongo("8.0"), mongo("6.0"), "cannot read"),
        (mysql("8.0"), mysql("9.7"), "upgrade to version 8.4 first"),
        (mysql("8.3"), mysql("9.0"), "upgrade to version 8.4 first"),
        (mysql("5.7"), mysql("9.7"), "upgrade to version 8.0 first"),
        (mysql("8.4"), mysql("26.7"), "upgrade to version 9.7 first"),
        (mysql("9.6"), mysql("26.7"), "upgrade to version 9.7 first"),
        (mongo("7.0"), mongo("8.3"), "upgrade to version 8.0 first"),
        (mongo("4.2"), mongo("5.0"), "upgrade to version 4.4 first"),
    ],
)
def test_certain_losses_stop_a_deployment(old, new, words):
    finding = compare(old, new)
    assert finding.is_certain and words in finding.text


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (postgres(16), postgres(17, image="pgautoupgrade/pgautoupgrade")),
        (mysql("8.0"), mysql("8.4")),
        (mongo("7.0"), mongo("8.0")),
        (mysql("8.0"), mysql("8.3")),
        (mysql("8.4"), mysql("9.7")),
        (mysql("9.7"), mysql("26.7")),
        (mongo("8.0"), mongo("8.3")),
        (mongo("4.4"), mongo("5.0")),
        (postgres(16, lines="Volume=dumps:/dumps"), postgres(17, lines="Volume=dumps:/dumps")),
    ],
)
def test_doubts_only_warn(old, new):
    assert not compare(old, new).is_certain


def test_the_return_to_an_earlier_version_only_warns():
    assert not compare(postgres(17), postgres(16), was_live=True).is_certain
    assert compare(postgres(16), postgres(17), was_live=True).is_certain


def test_a_minor_version_and_an_ordinary_image_pass():
    assert compare(postgres(17), postgres(17)) is None
    assert compare(database("web:1", "Volume=old:/a"), database("web:2", "Volume=new:/a")) is None


@pytest.mark.parametrize(
    ("variable", "library"),
    [
        ("PG_VERSION=17.5-1.pgdg120+1", "Debian 12"),
        ("PG_VERSION=17.6-1.pgdg13+1", "Debian 13"),
        ("PG_VERSION=17.5-1.pgdg130+1", "Debian 13"),
        ("PG_VERSION=11.16-1.pgdg90+1", "Debian 9"),
        ("PG_VERSION=13.4-1.pgdg100+1", "Debian 10"),
        ("DOCKER_PG_LLVM_DEPS=llvm19-dev", "Alpine"),
        ("PG_VERSION=17.5", ""),
    ],
)
def test_the_c_library_is_read_from_the_package_version(variable, library):
    assert c_library(["PATH=/bin", variable]) == library


@pytest.mark.parametrize(("new", "state"), [("a2 b2", "rejected"), ("a3 b1", "new"), ("a1", "current")])
def test_with_two_architectures_one_rejected_image_rejects_the_index(new, state):
    indexes = {"w@live": "a1 b1", "w@bad": "a2 b1", "w@new": new}
    runnable = {name: frozenset(images.split()) for name, images in indexes.items()}
    record = Rehearsals(rejected=(("w@bad", "it has failed"),))
    assert updates.judged(NewImage("w", (), "w@live", "w@new"), record, {}, 0, 0, runnable).state == state
