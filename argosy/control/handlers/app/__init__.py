"""Commands that show and operate running applications.

``apps.py`` lists, shows, restarts and removes applications. ``app_services.py`` and ``app_scaling.py`` stop, start
and scale their services, which they find by their names in the Compose file. ``app_runs.py`` and
``app_sessions.py`` run one-off containers and open sessions. The record of a one-off container has a lease that its
client renews, so it does not outlast that client. Listings take each service's state from ``service_index.py``, and
examine only the applications that have changed. Deployments and backups have folders of their own. Read ``apps.py``
first.
"""
