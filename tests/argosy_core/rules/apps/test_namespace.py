"""A folder of unit files in the namespace of its application, and what its operators may deploy."""

from __future__ import annotations

import pytest

from argosy.cli.apps.projects.folder import units_of
from argosy_core.rules.apps import confinement, parts
from argosy_core.rules.apps.parts import Run, Seen
from argosy_core.rules.apps.project import Project
from argosy_core.rules.apps.records import Change
from argosy_core.rules.deploy.rollout import Target
from argosy_core.rules.unitfile import names, parser, readings

FILES = {
    "db.container": "[Container]\nImage=db:1\nContainerName=pg\nVolume=data.volume:/data\nVolume=logs:/logs\n"
    "Secret=password,type=env,target=PASSWORD key\n",
    "data.volume": "[Volume]\nUser=70\n",
    "migrate.container": "[Unit]\nAfter=db.service\n[Container]\nImage=web:1\n[Service]\nType=oneshot\n",
    "web@.container": "[Unit]\nRequires=migrate.service \\\n  db.container\nAfter=migrate.service\n"
    "[Container]\nImage=web:1\n[X-Argosy]\nReplicas=2\n",
}
UNITS = ("shop-db.service", "shop-migrate.service", "shop-web@1.service")


def stored(files: dict[str, str]) -> dict[str, str]:
    texts = {}
    for file in units_of(Project("shop", "/srv/shop", files)).files:
        unit = names.parse(file.name).full
        parser.check(unit, file.merged()[0])
        texts[unit] = readings.to_store(unit, file.merged()[0])
    return texts


def test_units_volumes_secrets_and_networks_get_the_name_of_the_application() -> None:
    texts = stored(FILES)
    db, web = (parser.load_shared(unit, texts[unit]) for unit in ("shop-db.service", "shop-web@.service"))
    assert db.container is not None and db.service == "db.shop" and set(db.volumes) == {"shop.data", "shop.logs"}
    assert db.container.volume_files["shop.data"].uid == 70
    assert [(s.name, s.target) for s in db.container.secrets] == [
        ("shop.password", "PASSWORD"),
        ("shop.key", "/run/secrets/key"),
    ]
    [network] = db.container.private_networks
    assert (network.name, network.aliases) == ("shop.default", ["shop.pg", "db", "pg"])
    assert web.related["Requires"] == ["shop-migrate.service", "shop-db.service"]


def test_the_number_of_replicas_is_no_part_of_the_file() -> None:
    scaled = FILES | {"web@.container": FILES["web@.container"].replace("Replicas=2", "Replicas=3")}
    assert stored(scaled) == stored(FILES)
    assert units_of(Project("shop", "/srv/shop", scaled)).replicas == {"shop-web@.service": 3}


def test_what_the_project_lacks_or_calls_external_keeps_its_name() -> None:
    text = "[Unit]\nAfter=vault.service\n[Container]\nImage=a\nNetwork=edge.network\nVolume=/srv:/srv\n"
    texts = stored({"a.container": text, "edge.network": "[Network]\n[X-Argosy]\nExternal=yes\n"})
    spec = parser.load_shared("shop-a.service", texts["shop-a.service"])
    assert spec.container is not None and spec.related == {"After": ["vault.service"]}
    assert [network.name for network in spec.container.private_networks] == ["edge"]


def test_a_container_stays_in_its_pod() -> None:
    texts = stored({"app.pod": "[Pod]\nVolume=data:/data\n", "a.container": "[Container]\nImage=a\nPod=app.pod\n"})
    pod, member = (parser.load_shared(unit, texts[unit]) for unit in ("shop-app-pod.service", "shop-a.service"))
    assert member.machine_of == ["shop-app-pod.service"] and member.volumes == ("shop.data",)
    assert pod.container is not None and pod.container.private_networks[0].name == "shop.default"


@pytest.mark.parametrize("is_up", [True, False])
def test_a_job_comes_before_the_database_unless_that_is_down(is_up: bool) -> None:
    texts = stored(FILES)
    specs = {unit: parser.load_shared(unit, text) for unit, text in texts.items()}
    new = parts.contents_of(texts, specs, {}, {"shop-web@.service": 1})
    db, job, web = sorted(texts)
    seen = {
        name: Seen("old", None, {u: Run(Target("old", is_up), True) for u in new.parts[name].units}) for name in texts
    }
    first = {db: (job,), job: ()} if is_up else {db: (), job: (db,)}
    assert parts.order(new, dict.fromkeys(texts, Change.UPDATE), seen, False) == first | {web: (db, job)}


def test_the_units_of_an_ordinary_project_are_confined() -> None:
    assert [confinement.problem("shop", unit, text, "", UNITS) for unit, text in stored(FILES).items()] == [""] * 3


@pytest.mark.parametrize(
    ("lines", "named", "may_stay"),
    [
        ("Secret=blog.password", "secret blog.password", True),
        ("Secret=shop-admin.password", "secret shop-admin.password", True),
        ("Volume=blog.data:/data", "volume blog.data", True),
        ("Volume=a.volume:/a\n[Volume a.volume]\nVolumeName=blog.data", "volume blog.data", True),
        ("Volume=a.volume:/a", "volume systemd-a", True),
        ("Volume=%i.data:/data", "volume 0any0.data", True),
        ("Volume=%Hshop.data:/data", "Volume=", True),
        ("Network=a.network\n[Network a.network]\nNetworkName=blog.default", "network blog.default", True),
        ("PublishPort=80:80", "port 80", True),
        ("[Unit]\nConflicts=blog-db.service", "unit blog-db.service", True),
        ("[X-Argosy]\nRoute=shop.test", "Route=", True),
        ("[X-Argosy]\nWithVolumes=blog.data", "volume blog.data", True),
        ("Image=localhost/%i/web", "Image=", True),
        ("Volume=/etc:/host", "path /etc", False),
        ("Volume=a.volume:/a\n[Volume a.volume]\nVolumeName=shop.a\nDevice=/etc\nType=bind", "Device=", False),
        ("Network=host", "network host", False),
        ("AddCapability=SYS_ADMIN", "AddCapability=", False),
        ("Privileged=yes", "Privileged=", False),
        ("PodmanArgs=--device /dev/sda", "PodmanArgs=", False),
        ("EnvironmentFile=/etc/environment", "EnvironmentFile=", False),
        ("[Service]\nExecStartPre=/bin/true", "ExecStartPre=", False),
    ],
)
def test_only_administrators_give_a_container_what_is_not_its_applications(
    lines: str, named: str, may_stay: bool
) -> None:
    unit = "shop-web@.service"
    text = readings.to_store(unit, f"[X-Argosy]\nApplication=shop\n[Container]\nImage=web:1\n{lines}\n")
    assert named in confinement.problem("shop", unit, text, "", UNITS)
    assert bool(confinement.problem("shop", unit, text, text, UNITS)) != may_stay


def test_a_process_is_not_confined() -> None:
    text = "[Service]\nExecStart=/bin/serve\nUser=app\n"
    assert "not in a container" in confinement.problem("shop", "shop-a.service", text, "", UNITS)
