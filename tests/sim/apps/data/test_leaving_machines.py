"""What becomes of an application's data when its machine retires, or is removed."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from argosy_core.rules.backups.jobs import BackupJob

from ...retiring import operating, retire
from .test_host_paths import PATH, VOLUME, Site, shop  # noqa: F401 - a fixture


@pytest.fixture
def site(shop: Site) -> Iterator[Site]:  # noqa: F811
    with operating(shop.stage.fleet) as shop.shell:
        yield shop


def test_data_in_a_host_path_leaves_as_a_volume(site: Site) -> None:
    site.start()
    site.stage.enable()
    assert f"argosy volume replicate {PATH}" in site.refused("machine", "retire", "m2")
    site.convert()
    retire(site.shell, "m2")
    assert site.machines()["web"] != "m2" and site.mounted[-1] != PATH


def test_a_stopped_service_follows_the_host_path_that_was_copied_by_hand(site: Site) -> None:
    site.start()
    site.shell.ok("app", "stop", "shop")
    assert f"argosy machine retire m2 --to MACHINE --leave {PATH}" in site.refused("machine", "retire", "m2")
    site.data["m3"][PATH] = site.data["m2"][PATH]
    retire(site.shell, "m2", "--to", "m3", "--leave", PATH)
    site.shell.ok("app", "start", "shop")
    assert site.machines() == {"web": "m3"}


def test_a_host_path_and_a_backup_repository_stay_only_on_request(site: Site) -> None:
    site.start()
    site.data["m2"]["/backups"] = b"packs"
    backup = {"name": "backup-logs.service", "content": BackupJob(("logs",), "/backups").unit()}
    site.stage.fleet.do("unit.submit", files=[backup])
    refusal = site.refused("machine", "retire", "m2", "--leave", PATH)
    assert "the backup repository /backups is a directory of m2" in refusal and "host path" not in refusal
    assert f"{PATH} stays on m2" in retire(site.shell, "m2", "--leave", f"{PATH}/", "--leave", "/backups")
    assert site.machines()["web"] != "m2" and site.data["m2"][PATH] == b"rows"


def test_replicated_and_local_volumes_leave_together(site: Site) -> None:
    site.stage.enable()
    site.write(
        {"cache": {"x-argosy": {"storage": "local"}}}, db="rows:/data", web="files:/data cache:/cache", idle="old:/data"
    )
    for machine in ("m1", "m3"):
        site.shell.ok("machine", "drain", machine)
    site.deploy()
    site.shell.ok("app", "stop", "shop", "idle")
    site.data["m2"]["shop.cache"] = b"pages"
    site.shell.ok("machine", "undrain", "m3")
    retire(site.shell, "m2")
    assert site.machines() == {"db": "m3", "web": "m3"} and site.data["m3"]["shop.cache"] == b"pages"


def test_the_only_copy_of_a_volume_is_named_by_the_removal_and_by_the_next_deployment(site: Site) -> None:
    web = {"depends_on": ["db"]}
    changed = {"environment": {"NEW": "1"}}
    site.write(db=f"{PATH}:/data", web=web)
    site.deploy("--adopt-path", PATH)
    site.stage.machine("m2").crash()
    site.stage.wait(lambda: site.stage.state("m2") == "lost")
    removed = site.shell.run("machine", "remove", "m2")
    assert removed.exit_code == 0 and f"only copy of {VOLUME}" in removed.output.partition("removed")[0]
    cause = f"{VOLUME} was on m2, which is no longer in the cluster"
    site.write(db=f"{PATH}:/data", web=web | changed)
    assert cause in site.run(1, "deploy", "--no-block")
    site.write(db=f"{PATH}:/data", web=web, unrelated=changed)
    assert cause in site.deploy("--no-block")
    site.shell.run("secret", "set", "restic-password", stdin=b"sesame")
    restore = site.shell.ask("volume.restore", {"volume": VOLUME, "repository": "/backups", "machine": "m3"})
    assert restore["kept_as"] == ""


def test_pods_and_replicas_leave_with_their_volumes(site: Site) -> None:
    site.write(
        vpn={"network_mode": "bridge"},
        db={"network_mode": "service:vpn", "volumes": ["rows:/data"]},
        cache={"deploy": {"replicas": 2}, "volumes": ["/cache"]},
        agent={"deploy": {"mode": "global"}, "volumes": ["spool:/spool"]},
        proxy={"volumes": ["/var/run/docker.sock:/var/run/docker.sock"]},
    )
    site.shell.fleet.books.everywhere.add("shop-agent.service")
    for machine in ("m1", "m3"):
        site.shell.ok("machine", "drain", machine)
    site.deploy()
    services = set(site.machines())
    data = {volume: volume.encode() for volume in site.volumes() if ".path-" not in volume}
    site.data["m2"].update(data)
    site.shell.ok("machine", "undrain", "m3")
    assert "shop-agent.service is global, so its data stays on m2" in retire(site.shell, "m2")
    assert site.machines() == dict.fromkeys(services, "m3")
    assert len(data) == 3 and data.items() <= site.data["m3"].items()
