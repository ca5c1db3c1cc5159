"""Which volumes of an image get names, and what the plan says about them."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.data.image_volumes import keep
from argosy_core.rules.apps.project import slug
from argosy_core.rules.images import names
from argosy_core.rules.records import VolumeCopy
from argosy_core.rules.unitfile import dialect, parser
from argosy_core.rules.unitfile.spec import UnitSpec
from argosy_core.rules.unitfile.volumes import movable_mounts
from argosy_core.rules.volumes import old_copies
from argosy_core.rules.volumes.loss import OnLoss, on_loss


def kept(paths: list[str], more: str = "", image: str = "redis:7", unit: str = "a") -> tuple[UnitSpec, str]:
    """The unit with its drop-in, and the notes."""
    text = f"[X-Argosy]\nApplication=shop\n[Container]\nImage={image}\n{more}\n"
    added, notes = keep(parser.load_shared(f"shop-{unit}.service", dialect.marked(text)), paths)
    return parser.load_shared(f"shop-{unit}.service", dialect.marked(text + added)), " ".join(one.text for one in notes)


def test_only_paths_that_are_neither_mounted_nor_temporary_get_volumes() -> None:
    mounted = "Volume=own:/own\nTmpfs=/fast\n[X-Argosy]\nFile=./conf,target=/conf"
    spec, _ = kept(["/data/", "/own/", "/own/inner", "/fast", "/conf", "/tmp", "/var/cache/a"], mounted)
    assert movable_mounts(spec) == {"/data": "shop.a_1_data", "/own/inner": "shop.a_1_own-inner"}


def test_the_first_replica_has_the_data_of_the_single_unit() -> None:
    volumes = [kept(["/data"], unit=unit)[0].volumes for unit in ("a", "a@1", "a@2")]
    assert volumes == [("shop.a_1_data",), ("shop.a_1_data",), ("shop.a_2_data",)]


def test_similar_paths_do_not_share_a_volume() -> None:
    assert len(kept(["/a/b", "/a-b", "/A/b", "/a b", "/a_b"])[0].volumes) == 5


@pytest.mark.parametrize("path", ["/a\nAddCapability=ALL", "/a:/b", "/%h", "/$HOME", "[/data]", "/a\\"])
def test_a_path_of_an_image_stays_text(path: str) -> None:
    spec, notes = kept([path])
    assert spec == kept([])[0]
    assert "mount a named volume there" in notes and "\n" not in notes


@pytest.mark.parametrize(
    ("image", "path", "rule"),
    [
        ("redis:7", "/data", OnLoss.START_EMPTY),
        ("neo4j:5", "/data", OnLoss.WAIT),
        (names.pinned(names.borrowed("shop", "neo4j:5"), "sha256:" + "a" * 64), "/data", OnLoss.WAIT),
        ("r.example/derived:1", "/var/lib/postgresql/data", OnLoss.WAIT),
        ("mongo:7", "/data/configdb", OnLoss.WAIT_IF_WRITTEN),
        ("r.example/uploads:1", "/srv/user_files", OnLoss.WAIT_IF_WRITTEN),
    ],
)
@pytest.mark.parametrize("unit", ["a", "a@2"])
def test_only_a_cache_gives_up_written_data(image: str, path: str, rule: OnLoss, unit: str) -> None:
    spec, notes = kept([path], image=image, unit=unit)
    assert on_loss(spec) is rule
    assert spec.on_volume_loss == ("wait" if rule is OnLoss.WAIT else "start-empty")  # as 0.11.0 writes it
    assert ("starts empty" in notes) == (rule is OnLoss.START_EMPTY)
    assert "if it is not replicated" in notes
    assert spec.keeps_running("keep", has_timer=False)


@pytest.mark.parametrize(
    ("more", "is_cache"),
    [
        ('Exec=redis-server --save "" --appendonly no', True),
        ("Exec=redis-server --maxmemory 1gb", True),
        ("Exec=redis-server --appendonly yes", False),
        ("Exec=redis-server --save 60 1", False),
        ("Exec=redis-server /etc/redis.conf", False),
        ('Environment="REDIS_ARGS=--save 60 1"', False),
    ],
)
def test_redis_is_a_cache_unless_it_may_have_been_asked_to_keep_its_data(more: str, is_cache: bool) -> None:
    assert on_loss(kept(["/data"], more)[0]) is (OnLoss.START_EMPTY if is_cache else OnLoss.WAIT_IF_WRITTEN)


@pytest.mark.parametrize("own", ["", "Volume=pages:/pages\n[X-Argosy]\nMovableVolumes=pages"])
def test_a_unit_file_can_declare_a_cache(own: str) -> None:
    spec, notes = kept(["/data"], f"{own}\n[X-Argosy]\nOnVolumeLoss=start-empty", "r.example/thumbnails:1")
    assert on_loss(spec) is OnLoss.START_EMPTY and "starts empty" in notes


def test_a_unit_file_can_ask_to_wait() -> None:
    assert kept(["/data"], "[X-Argosy]\nOnVolumeLoss=wait")[0].on_volume_loss == "wait"


def test_a_job_with_the_image_of_a_database_is_tied_to_nothing() -> None:
    spec, notes = kept(["/var/lib/postgresql/data"], "[Service]\nType=oneshot", "postgres:17")
    assert not spec.volumes and "each run gets a new volume" in notes


def test_a_compose_file_can_name_an_old_copy() -> None:
    name = old_copies.of("shop.Long_" + "x" * 100, VolumeCopy("m1", ()), 0)[0].removeprefix("shop.")
    assert slug(name) == name


@pytest.mark.parametrize(
    ("image", "paths", "more", "warns"),
    [
        ("redis:8", [], "", True),
        ("argosy.localhost/shop/local/valkey/8@sha256:" + "a" * 64, [], "Tmpfs=/tmp", True),
        ("redis:8", [], "Volume=/opt/redis.conf:/usr/local/etc/redis/redis.conf", True),
        ("redis:7", ["/data"], "", False),
        ("redis:8", [], "Volume=shop.queue:/var/lib/redis", False),
        ("redis:8", [], 'Exec=redis-server --save "" --appendonly no', False),
        ("nginx:1", [], "", False),
    ],
)
def test_a_database_without_any_volume_gets_a_warning(image: str, paths: list[str], more: str, warns: bool) -> None:
    assert ("the database has no volume for its data" in kept(paths, more, image)[1]) == warns
