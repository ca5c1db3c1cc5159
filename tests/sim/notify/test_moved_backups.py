"""A backup that has failed on a machine which is then lost."""

from __future__ import annotations

from argosy_core.rules.workloads import Ended, Started

from ..ports.processes import SimHandle
from ..settings.estate import open_estate

URL = "json://127.0.0.1/hook"


def test_its_failure_is_resolved_once_it_has_succeeded_on_another_machine(tmp_path, monkeypatch):
    run, failing = SimHandle.run, ["backup.shop.service"]

    def run_or_fail(handle, step, command):
        if (shim := handle._shim) is None or shim.unit not in failing or "post" in step.lower():
            return run(handle, step, command)
        shim.emit(Started(step, False, 1))
        shim.ends[step] = Ended(step, False, 1)
        shim.emit(shim.ends[step])
        return shim.end(0)

    monkeypatch.setattr(SimHandle, "run", run_or_fail)
    with open_estate(tmp_path, 3) as estate:
        estate.set_secrets(restic_password="x")
        estate.deploy("")
        estate.argosy("notify", "add", URL)
        estate.argosy("app", "backup", "shop", "/backups", "--every", "daily", "--no-block")
        hook = estate.hooks[URL]
        estate.wait(lambda: hook.titles == ["Argosy: failed backup of shop"], 60)
        (machine,) = (row["machine"] for row in estate.ask("unit.list") if row["unit"] in failing)
        failing.clear()
        estate.machine(machine).crash()
        estate.wait(lambda: any("resolved: failed backup of shop" in title for title in hook.titles), 120)
        assert f"resolved: lost machine {machine}" not in " ".join(hook.titles)
