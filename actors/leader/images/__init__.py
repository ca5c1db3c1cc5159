"""Brings images to the machines that would run a service next, so that a failover waits for no download.

The scheduler forecasts where each service would go. ``standby_images.py`` chooses which of those machines fetch an
image, and asks them through ``standby_requests.py``. It stores which machines have each image, and which units of a
drained machine must still wait for theirs. The standby of a cluster's only voter gets the image of every unit,
because a takeover may bring all units to it. Read ``standby_images.py`` first.
"""
