"""The plan and ``doctor`` name the settings of Docker that Argosy does not honour, for as long as it has them."""

from __future__ import annotations

from ..images.test_spares import WEB, open_shop  # noqa: F401 - a fixture
from ..ports.processes import SimContainers


def test_the_plan_and_the_doctor_name_them(open_shop, monkeypatch, tmp_path):  # noqa: F811
    settings = {"a1": ("log-driver=fluentd", "userns-remap", "of-a-later-version")}
    monkeypatch.setattr(SimContainers, "find_settings", lambda port, done: done(settings.get(port.machine.name, ())))
    shop = open_shop()
    folder = tmp_path / "shop"
    folder.mkdir()

    def outputs(more=""):
        (folder / "web.container").write_text(WEB + more)
        shop.world.run(10)
        return [" ".join(shop.run(*words).output.split()) for words in (("app", "plan", folder), ("doctor",))]

    plan, doctor = outputs()
    for setting in ("log-driver=fluentd", "userns-remap"):
        assert f"warning: Docker on a1 has {setting}: " in plan
        assert f"Docker's setting {setting} does not work as under Compose" in doctor
    assert "fluentd" not in outputs("LogDriver=local\n")[0]
    settings.clear()
    assert not any("userns-remap" in output for output in outputs())
