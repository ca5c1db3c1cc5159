"""``cluster rebuild --settings`` applies an edited file instead of the saved settings."""

from __future__ import annotations

import yaml

from argosy_core.rules.apps.choices import Choice, Kind

from ..rebuild.disaster import PASSWORD, REPOSITORY, Backups, open_site

SHOP = "[Container]\nImage=r.example/app:1\nNetwork=none\nVolume=shop.data:/data\n[X-Argosy]\nApplication=shop\n"


def test_a_rebuild_applies_the_edited_settings(tmp_path):
    backups, file = Backups(tmp_path), tmp_path / "cluster.yaml"
    with open_site("old", backups) as old:
        old.ask("secret.set", name="restic-password", value=PASSWORD)
        old.ask("notify.add", url="json://127.0.0.1/hook", name="ops")
        old.deploy("shop", **{"db.container": SHOP})
        old.shell.ok("app", "backup", "shop", REPOSITORY, "--every", "daily", "--keep-daily", "14", "--no-block")
        old.shell.ok("unit", "stop", "backup.shop.service")
        old.back_up_application("shop")
        old.back_up_cluster()
        old.save_recovery_key()
        exported = old.shell.ok("cluster", "export")
    with open_site("new", backups) as new:
        assert new.rebuild("--show-settings") == exported
        file.write_text(exported.replace("keep-daily:", "keep-dayly:"))
        assert "unknown key keep-dayly" in new.rebuild("--settings", file, status=2)
        file.write_text(exported.replace("keep-daily: 14", "keep-daily: 21"))
        new.rebuild("--settings", file, "--old-machines-are-off")
        settings = yaml.safe_load(new.shell.ok("cluster", "export"))
        assert settings == yaml.safe_load(file.read_text())
        assert settings["applications"]["shop"]["backup"]["keep-daily"] == 21 and "ops" in settings["notifications"]


def test_a_rebuild_keeps_a_route_that_is_newer_than_the_backup_of_the_cluster(tmp_path):
    def with_routes(*hosts):
        lines = (f"{Choice(Kind.ROUTE, host, 'db', host).line}\nRoute={host},port=80\n" for host in hosts)
        return {"db.container": SHOP + "".join(lines)}

    backups = Backups(tmp_path)
    with open_site("old", backups) as old:
        old.ask("secret.set", name="restic-password", value=PASSWORD)
        old.deploy("shop", **with_routes("a.test"))
        old.back_up_cluster()
        old.save_recovery_key()
        old.world.run(5)
        old.deploy("shop", **with_routes("a.test", "b.test"))
        old.back_up_application("shop")
    with open_site("new", backups) as new:
        new.rebuild("--old-machines-are-off")
        settings = yaml.safe_load(new.shell.ok("cluster", "export"))
        assert settings["applications"]["shop"]["routes"] == ["db=a.test", "db=b.test"]
