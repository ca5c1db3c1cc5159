"""Commands that plan, check, begin and roll back the releases of applications.

A release is one deployed version of an application. ``app_contents.py`` reads and checks its unit files.
``app_drafts.py`` compares them with the running application and the cluster, and refuses what cannot be deployed.
``app_data.py`` plans what happens to the data, and ``app_plans.py`` describes the changes. ``app_releases.py`` then
records the release in one transaction. If another command has changed the application meanwhile, the release is
drafted and checked again. Rollbacks, restores and clones begin their releases in the same way. The leader carries a
release out, so it does not depend on the client. Read ``app_releases.py`` first.
"""
