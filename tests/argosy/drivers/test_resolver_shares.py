"""Which servers the resolver asks for a client, and how the clients share it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from argosy.drivers.network import engine_dns
from argosy.drivers.resolver.answering import Answering
from argosy.drivers.resolver.protocol import Listener, Settings
from argosy.drivers.resolver.quota import Asker, Quota
from argosy_core.rules.network.names_table import Table


def test_an_application_waits_for_its_own_places_while_others_get_theirs() -> None:
    async def scenario() -> None:
        quota = Quota(total_max=5, application_max=3, guaranteed=1)
        first, second, other = Asker("1", "feeds"), Asker("2", "feeds"), Asker("3", "shop")
        assert [quota.try_take(asker) for asker in (first, first, second, second)] == [True, True, True, False]
        assert [quota.try_take(other) for _ in range(3)] == [True, True, False]
        assert not await quota.take(second, 0)
        waiting = asyncio.create_task(quota.take(second, 600))
        await asyncio.sleep(0)
        quota.give_back(first)
        assert await waiting and not quota.try_take(first)
        assert quota.try_take(Asker("4", "blog"))

    asyncio.run(scenario())


def test_containers_get_the_servers_of_dockers_settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(engine_dns, "ENGINE_SETTINGS", tmp_path / "daemon.json")
    assert engine_dns.engine_servers() == ()
    (tmp_path / "daemon.json").write_text('{"dns": ["127.0.0.1", "192.0.2.53"], "debug": true}', "utf-8-sig")
    servers = engine_dns.engine_servers()
    bridge = Listener(("10.128.1.1", 53), None, servers)
    answering = Answering(Settings("", (bridge,)), Table())
    assert answering._servers(bridge, "10.128.1.3") == (("192.0.2.53", 53),)
    assert answering._servers(bridge, "10.128.1.1") != servers
    assert answering._servers(Listener(bridge.address, (), servers), "10.128.1.3") == ()


def test_dockers_settings_may_name_the_resolver_itself() -> None:
    own = Listener(("192.0.2.1", 53), ())
    bridge = Listener(("10.128.1.1", 53), None, (own.address,))
    answering = Answering(Settings("", (bridge, own)), Table())
    assert answering._servers(bridge, "10.128.1.3") == answering._servers(bridge, "10.128.1.1")
