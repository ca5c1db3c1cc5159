"""The machine and the host's own process: facts, clocks, addresses, limits, priority and package updates.

The modules here are mostly independent helpers for the other drivers and the host. Some read the machine, such as
``facts.py``, ``interfaces.py`` and ``processes.py``. Others tune or measure the host process, such as
``priority.py``, ``garbage_collector.py`` and ``turn_meter.py``. ``distribution.py`` installs the updates of the
machine's packages. Shims and fences import several of these modules without ``site-packages``, so a module that
says that it needs only the standard library must stay that way. Read ``processes.py`` first, which many other
drivers use.
"""
