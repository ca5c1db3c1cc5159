"""Which service a name means, and what a unit's service is called."""

from __future__ import annotations

import pytest

from argosy_core.rules.apps.clones import preview_routes
from argosy_core.rules.apps.service_names import RECORDED_MAX, ServiceNames
from argosy_core.rules.unitfile import parser


def translated(*lines: str) -> str:
    return "\n".join(["[Container]", "PidsLimit=-1", *lines, ""])


TEXTS = {
    "shop-shop-web@.service": translated("NetworkAlias=shop_web", "NetworkAlias=shop-web"),
    "shop-db-old.service": translated("NetworkAlias=db-old"),
    "shop-db-old-2.service": translated("NetworkAlias=db_old"),
    "shop-db-old-2.timer": "[Timer]\n",
    "shop-api-service.service": translated("NetworkAlias=api.service"),
    "shop-cache.service": translated("NetworkAlias=cache"),
    "shop-cache-2.service": translated("NetworkAlias=cache-2"),
    "shop-my-vpn.service": translated("Pod=shop-my-vpn.pod", "NetworkAlias=my-vpn"),
    "shop-my-vpn-2.service": translated("Pod=shop-my-vpn.pod", "NetworkAlias=my-vpn"),
    "shop-on-host.service": translated("Network=host"),
    "shop-by-hand.service": "[Container]\nNetworkAlias=by_hand\n",
}


@pytest.mark.parametrize(
    ("given", "stem"),
    [
        ("shop_web", "shop-web"),
        ("shop-web", "shop-web"),
        ("Shop.Web", "shop-web"),
        ("db_old", "db-old-2"),
        ("db-old", "db-old"),
        ("db-old-2", "db-old-2"),
        ("db.old", ""),
        ("api.service", "api-service"),
        ("CACHE", "cache"),
        ("on_host", "on-host"),
        ("my_vpn", ""),  # Nothing tells the name of the pod's second container.
        ("web", ""),
        ("", ""),
    ],
)
def test_an_exact_name_wins_and_an_ambiguous_one_means_nothing(given: str, stem: str) -> None:
    assert ServiceNames("shop", TEXTS).find(given) == stem


def test_the_history_names_only_the_services_whose_files_do_not() -> None:
    names = ServiceNames("shop", TEXTS, {"my-vpn-2": "my_vpn", "db-old": "db.old", "on-host": "other"})
    assert names.find("my_vpn") == "my-vpn-2"
    units = ["shop-shop-web@2.service", "shop-db-old-2.timer", "shop-db-old.service", "shop-on-host.service"]
    assert list(map(names.of, units)) == ["shop_web", "db_old", "db-old", "on-host"]
    assert names.of("shop-by-hand.service") == "by-hand"


def test_a_release_records_a_limited_number_of_names() -> None:
    written = {f"job-{number}": f"job_{number}" for number in range(2 * RECORDED_MAX)}
    names = ServiceNames("shop", {f"shop-{stem}.service": translated() for stem in written}, written)
    assert len(names.to_record((), {})) == RECORDED_MAX


def test_the_route_of_previews_leads_to_the_service_with_exactly_its_name() -> None:
    text = "[Container]\nImage=x:1\nNetwork=n.network\nNetworkAlias={}\n[X-Argosy]\nApplication=shop\n[Network n.network]\n"
    stems = {"db-old": "db-old", "db_old": "db-old-2"}
    production = {stem: parser.load_shared(f"shop-{stem}.service", text.format(name)) for name, stem in stems.items()}
    for name, stem in stems.items():
        template = preview_routes.template_of("shop", f"{name}=*.previews.test,port=80,allow=10.0.0.0/8")
        assert list(preview_routes.derive(template, production)) == [stem]
