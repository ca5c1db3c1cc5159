"""Tells whether applications would survive the loss of a machine, a site or a provider.

``survival.py`` judges the voters, and what ties each unit to its machine. ``capacity.py`` simulates the losses that
may matter, and ``image_obstacles.py`` checks that other machines could get and run the images. ``site_survival.py``
extends the verdict to sites and providers, and ``failover.py`` reports the obstacles to ``argosy doctor``. A
verdict is about the present cluster, or about the one that a planned change would leave (``prospect.py``);
``costs.py`` compares the two. Nothing is moved. What is too large to check makes the answer unknown, instead of
favourable. Read ``survival.py`` first.
"""
