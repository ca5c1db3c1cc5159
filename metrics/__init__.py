"""Prometheus metrics: their catalogue, and the exporter.

A source is a function that yields the samples of ``sample.py``, usually from plain counters or from its present
state. ``exporter.py`` calls the sources only when somebody scrapes, adds up numbers with the same name and labels,
and renders the text. Every sample must name a metric of ``catalogue.py``, which gives its type, labels and help. A
metric's name never changes, because dashboards and alert rules use it. Read ``exporter.py`` first.
"""
