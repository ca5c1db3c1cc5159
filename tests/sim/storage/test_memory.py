"""``doctor`` names the services that can take the memory of the storage's servers."""

from kernel.sim import Faults, World

from ..troubles.test_doctor import ids, report
from .test_servers import Site


def test_services_without_a_limit_are_named_once_storage_is_enabled() -> None:
    with World(1, Faults()) as world:
        site = Site(world)
        site.put(greedy="", modest="MemoryMax=64M\n")
        site.do("unit.start", "greedy", "modest")
        assert "no-memory-limit" not in ids(report(site))
        site.ask("storage.enable")
        (found,) = [one for one in report(site).problems if one.id == "no-memory-limit"]
        assert found.summary == "no memory limit is set for greedy.service"
