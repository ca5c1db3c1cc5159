"""The catalogue of metrics is what hosts measure."""

from __future__ import annotations

import ast

from kernel.sim import Faults, World
from metrics.catalogue import CATALOGUE
from metrics.exporter import Exporter
from metrics.process import process_metrics
from tests.sim.stage import Stage
from tests.test_tidy import PACKAGES, modules


def test_every_metric_is_measured_and_nothing_else() -> None:
    measured = {
        node.args[0].value
        for package in PACKAGES
        for _, tree in modules(package)
        for node in ast.walk(tree)
        if isinstance(node, ast.Call) and ast.unparse(node.func) in ("Sample", "Gauge")
        if isinstance(node.args[0], ast.Constant)
    }
    assert measured == set(CATALOGUE)


def test_hosts_measure_what_the_catalogue_says() -> None:
    with World(1, Faults()) as world:
        stage = Stage(world, 1, agents=1)
        stage.put(web="")
        stage.do("unit.start", "web")
        stage.until("web")
        pages = []
        for machine in stage.fleet.machines:
            sources = machine.host.system.metrics, machine.host.router.metrics, process_metrics
            for source in sources:
                for sample in source():
                    assert len(sample.labels) == len(CATALOGUE[sample.name].labels), sample
            pages.append(Exporter(*sources).render().decode())
    everything = "".join(pages)
    for line in (
        'argosy_unit_active{unit="web.service"} 1.0',
        'argosy_units{sub="running"} 1.0',
        'argosy_actors{class="UnitManager"} 1.0',
        'argosy_actors{class="Desk"} 1.0',  # the label of AgentServer in 0.2.0
        'argosy_scheduler_reschedules_total{reason="preempted"} 0.0',
        "argosy_agent_voters 3.0",
    ):
        assert f"\n{line}\n" in everything, line
    assert all(page.count("# TYPE argosy_units gauge") == 1 for page in pages)
