"""Commands that plan, check, begin and roll back the releases of applications.

A release is one deployed version of an application. ``app_contents.py`` reads and checks its unit files, and the
command makes an *order* of them, whose type is the kind of release, such as a deployment or a rollback
(``release_orders.py``). All orders take the same stages. ``app_drafts.py`` compares the files with the running
application and the cluster, and refuses what cannot be deployed. ``app_plans.py`` describes the changes, and
``release_transaction.py`` builds the one transaction that records the release. If another command has changed the
application meanwhile, the release is drafted and checked again. The leader carries a release out, so it does not depend
on the client. Read ``app_releases.py`` first, which runs these stages.
"""
