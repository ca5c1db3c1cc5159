"""Dependencies between units: when one may start, may stay up and may stop, wherever the others run.

``dependencies.py`` has systemd's dependencies, and says which other units a command affects. ``start_order.py``
adds the waits for whole services, and ``stop_order.py`` orders the stops on a machine that shuts down. Decisions
follow from the present phases of the other units, not from their events, so a lost event does no harm.
``dependency_index.py`` tells the scheduler which units a change can affect, and ``components.py`` finds cycles.
Read ``dependencies.py`` first.
"""
