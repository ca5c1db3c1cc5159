"""Prometheus text from samples, which are collected only when somebody scrapes."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

lazy from prometheus_client import generate_latest
lazy from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric

from .catalogue import CATALOGUE
from .sample import Sample

#: What the exporter answers with.
CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


Source = Callable[[], Iterable[Sample]]


class _Family:
    """A collector of one metric."""

    def __init__(self, metric: Metric) -> None:
        self._metric = metric

    def collect(self) -> list[Metric]:
        return [self._metric]


class Exporter:
    """Renders what its sources measure, in the order of the catalogue."""

    def __init__(self, *sources: Source) -> None:
        self._sources = sources

    def describe(self) -> list[Metric]:
        """Nothing is known before it is collected."""
        return []

    def collect(self) -> Iterator[Metric]:
        """prometheus-client's interface."""
        kinds = {"counter": CounterMetricFamily, "gauge": GaugeMetricFamily, "histogram": HistogramMetricFamily}
        numbers: dict[str, dict[tuple[str, ...], float]] = {}
        families: dict[str, Metric] = {}
        for source in self._sources:
            for name, value, labels in source():
                if name not in families:
                    definition = CATALOGUE[name]
                    families[name] = kinds[definition.kind](name, definition.help, labels=definition.labels)
                if isinstance(value, (int, float)):
                    of_name = numbers.setdefault(name, {})
                    of_name[labels] = of_name.get(labels, 0.0) + value
                else:
                    families[name].add_metric(labels, value.cumulative(), value.sum)  # type: ignore[attr-defined]
        for name in CATALOGUE:
            if name in families:
                for labels, number in numbers.get(name, {}).items():
                    families[name].add_metric(labels, number)  # type: ignore[attr-defined]
                yield families[name]

    def pieces(self) -> Iterator[bytes]:
        """The page, a metric at a time; all values are those of the moment at which the first is taken."""
        for metric in self.collect():
            yield generate_latest(_Family(metric))

    def render(self) -> bytes:
        """The whole page."""
        return b"".join(self.pieces())
