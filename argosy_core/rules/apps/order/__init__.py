"""Decides in which order a release or a restart stops and starts the services of an application.

``argosy_core/rules/apps/parts.py`` orders units by their dependencies, and these modules refine that order.
``start_first.py`` decides whether a service's new container may start before the old one stops, and ``order_notes.py``
explains that in the plan. ``due_jobs.py`` finds the jobs that must run again because a service is replaced. During the
release, ``monitor_order.py`` lets services go ahead while their dependencies are still monitored, and ``blockage.py``
stops old containers that may hold a lock against a migration. When storage passes from one unit to another, the first
must stop before the second starts (``handover.py``). Read ``start_first.py`` first.
"""
