"""``cluster apply`` changes the stored routes of a live release."""

from __future__ import annotations

import json

from argosy.cli.settings import applying

from ..apps.test_reaching import Cluster, shop

__all__ = ["shop"]
CONSENT = ("--allow", "takeover")


def apply(shop: Cluster, routes: list[str], *options: str, status: int = 0, **sections: object) -> str:
    file = shop.folder.parent / "cluster.yaml"
    file.write_text(json.dumps({"applications": {"shop": {"routes": routes}}} | sections))
    result = shop.yard.run("cluster", "apply", file, *options)
    assert result.exit_code == status, result.output
    return result.output


def test_a_route_is_added_changed_and_removed(shop):
    shop.write(web={"ports": ["8080:3000"]})
    shop.run(0, "deploy")
    assert "run 'argosy ingress enable' first" in apply(shop, ["web=shop.test"], *CONSENT, status=2)
    refusal = apply(shop, ["web=shop.test"], "--yes", status=2, ingress={})
    assert "8080:3000 is no longer published" in refusal and "add --allow takeover" in refusal
    apply(shop, ["web=shop.test"], *CONSENT, ingress={})
    assert shop.published() == ["shop.test"]
    assert "nothing to change" in apply(shop, ["web=shop.test"])
    assert "nothing to change" in shop.run(0, "plan"), "the next deployment restarts nothing"

    assert "shop.test leads to port 3000" in apply(shop, ["web=shop.test,hsts"])
    assert "nothing will serve shop.test" in apply(shop, [], status=2)
    apply(shop, [], *CONSENT)
    assert shop.published() == []
    assert "PublishPort=8080:3000" in shop.run(1, "plan")


def test_the_files_are_those_that_a_deployment_with_the_same_routes_has(shop):
    shop.enable_ingress()
    shop.write(
        Git_Server={"ports": ["3000:3000", "2222:22", "9000-9002:9000-9002", "127.0.0.1:81:81"]},
        proxy={"ports": ["8443:443", "8443:443/udp", "8081:80"], "deploy": {"replicas": 2}},
        web={"expose": ["8000"], "x-argosy": {"route": "web.test,port=8000"}},
        worker={"depends_on": {"web": {"condition": "service_started", "restart": True}}},
    )
    shop.run(0, "deploy", "--route", "Git_Server=git.test,port=3000")
    git = ["Git_Server=git.test,port=3000", "git-server=tcp:2222", "git-server=api.test,port=9001"]
    others = ["proxy=tls:a.test", "web=www.test/a,header=X-Share: 100% sure"]
    for routes in ([*git, *others], [*git, *others, "proxy=tls:b.test", "web=zoo.test"]):
        assert "1 applied" in apply(shop, routes, *CONSENT)
        assert "nothing to change" in shop.run(0, "plan")
    assert {"tcp:2222", "tls:b.test", "b.test", "www.test/a", "web.test"} <= set(shop.published())
    assert "binds port 81 to 127.0.0.1" in apply(shop, [*git, "git-server=tcp:81"], *CONSENT, status=2)


def test_a_route_that_cannot_work_is_refused_before_the_first_change(shop):
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80", "2222:22"]}, host={"network_mode": "host"})
    shop.run(0, "deploy")
    shop.run(0, "deploy", "--name", "blog", "--omit", "host", "--route", "web=blog.test,port=80")
    before = shop.yard.ok("cluster", "export")
    for routes, message in (
        (["wbe=shop.test"], "there is no service 'wbe'"),
        (["Web=shop.test"], "there is no service 'Web'"),
        (["web=shop.test"], "choose the port"),
        (["web=shop.test,port=8080"], "write port=80"),
        (["web=shop.test,port=80", "web=shop.test,port=22"], "given twice"),
        (["host=shop.test"], "needs the private network"),
        (["web=blog.test,port=80"], "blog"),
        (["web=shop.test,port=80,password-secret=users"], "'argosy secret set shop.users'"),
    ):
        assert message in apply(shop, routes, *CONSENT, status=2, cluster={"voters": 5})
    both = {"shop": {"routes": ["web=a.test,port=80"]}, "later": {"routes": ["web=a.test"]}}
    assert "shop and later both have" in apply(shop, [], *CONSENT, status=2, applications=both)
    assert shop.yard.ok("cluster", "export") == before


def test_a_password_protects_a_route_and_can_be_taken_away(shop):
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80"]})
    shop.yard.ask("secret.set", {"name": "shop.users", "value": b"ann:$6$salt$" + b"a" * 86})
    shop.run(0, "deploy")
    apply(shop, ["web=shop.test,password-secret=users"], *CONSENT)
    assert "Route=shop.test,port=80,password-secret=shop.users" in shop.yard.ok("unit", "cat", "shop-web")
    shop.run(0, "deploy")  # it fixes the version of the secret
    apply(shop, ["web=shop.test"])
    assert "password-secret" not in shop.yard.ok("unit", "cat", "shop-web")


def test_new_routes_undo_neither_a_stop_nor_a_deployment_since_the_plan(shop, monkeypatch):
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80"]})
    shop.run(0, "deploy")
    shop.run(0, "stop")
    assert "pending: shop-web.service was stopped by hand" in apply(shop, ["web=shop.test"], *CONSENT)
    shop.run(0, "start")
    plans = []
    monkeypatch.setattr(applying, "show_plan", lambda plan, err: plans.append(plan))
    apply(shop, ["web=shop.test"], "--dry-run", status=1)
    shop.write(web={"ports": ["8080:80"], "command": ["newer"]})
    shop.run(0, "deploy")
    monkeypatch.setattr(applying, "plan_settings", lambda *_: plans[0])
    assert "shop was deployed meanwhile" in apply(shop, ["web=shop.test"], *CONSENT, status=1)
    assert "newer" in shop.yard.ok("unit", "cat", "shop-web")


def test_the_route_of_a_shared_network_namespace_is_pending(shop):
    shop.enable_ingress()
    shop.write(vpn={"ports": ["8080:80"]}, web={"network_mode": "service:vpn"})
    shop.run(0, "deploy")
    output = apply(shop, ["web=shop.test"], *CONSENT)
    assert "argosy app deploy PATH --name shop --route web=shop.test" in output and "0 applied, 1 pending" in output


def test_an_interrupted_change_is_followed_again_and_a_canceled_one_fails(shop, monkeypatch):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    def cancel(*arguments, **options):
        shop.yard.ask("app.rollback", {"name": "shop"})
        return follow(*arguments, **options)

    follow = applying.progress.await_release
    shop.enable_ingress()
    shop.write(web={"ports": ["8080:80"]})
    shop.run(0, "deploy")
    monkeypatch.setattr(applying.progress, "await_release", cancel)
    assert "release 2 of shop has failed, and was rolled back" in apply(shop, ["web=shop.test"], *CONSENT, status=1)
    assert shop.published() == []
    monkeypatch.setattr(applying.progress, "await_release", interrupt)
    assert "repeating the command continues" in apply(shop, ["web=shop.test"], *CONSENT, status=1)
    monkeypatch.setattr(applying.progress, "await_release", follow)
    assert "1 applied" in apply(shop, ["web=shop.test"], *CONSENT)
    assert shop.published() == ["shop.test"] and shop.yard.ask("app.status", {"name": "shop"})["release"] == 3


def test_ports_that_are_closed_by_default_can_still_get_routes(shop):
    shop.enable_ingress()
    admin = {"ports": ["8080:3000"], "x-argosy": {"route": "admin.test,port=3000,allow=192.0.2.0/24"}}
    shop.write(web=admin, db={"ports": ["5432:5432"]})
    shop.run(0, "deploy")
    assert "1 applied" in apply(shop, ["web=shop.test"], *CONSENT)
    assert "nothing to change" in shop.run(0, "plan")
    said = apply(shop, ["web=shop.test", "db=tcp:5432"], *CONSENT)
    assert "pending: only the Compose file tells why port 5432 is bound" in said and "--route db=tcp:5432" in said
