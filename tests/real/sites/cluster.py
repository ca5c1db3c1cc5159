"""One real cluster in several sites."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path

from ..network.site import ENGINE, Site
from .network import RoutedNetwork

#: The client is in a site of its own by default, at no distance from any other.
OUTSIDE = "outside"


class Sites(Site):
    """``layout`` has the sites of h1, h2, ..., such as ``"aabbcc"``. Hosts get ``labels``, by default their ``site``.

    The hosts of the sites in ``private`` start at their private addresses. The client reaches those only from within.
    """

    network: RoutedNetwork

    def __init__(
        self,
        folder: Path,
        layout: Sequence[str],
        engine: str | None = ENGINE,
        *,
        behind_nat: Collection[str] = (),
        private: Collection[str] = (),
        client_site: str = OUTSIDE,
    ) -> None:
        self.layout = dict(enumerate(layout, 1))
        self.labels = {number: {"site": site} for number, site in self.layout.items()}
        site_of = {f"h{number}": site for number, site in self.layout.items()}
        network = RoutedNetwork({**site_of, "op": client_site}, behind_nat)
        for name, site in site_of.items():
            if site in private:
                network.addresses[name] = network.private[name]
        super().__init__(folder, len(layout), engine, network)

    def start(self, number: int, *more: str) -> None:
        labels = [f"--metadata={key}={value}" for key, value in self.labels[number].items()]
        super().start(number, *labels, *more)

    def numbers_in(self, site: str) -> list[int]:
        """Return the numbers of a site's machines."""
        return [number for number in self.layout if self.layout[number] == site]

    def set_round_trip(self, seconds: float) -> None:
        """Set the round trip between each two sites that have hosts."""
        self.network.set_round_trip(seconds, *dict.fromkeys(self.layout.values()))

    def cut_site_power(self, site: str) -> None:
        """Silence all machines of a site at once, and then switch them off."""
        for number in self.numbers_in(site):
            self.network.unplug(self[number].name)
        for number in self.numbers_in(site):
            self.cut_power(number)

    def power_site_on(self, site: str) -> None:
        """Start the machines of a site again, with their engines and hosts."""
        for number in self.numbers_in(site):
            self.power_on(number)
