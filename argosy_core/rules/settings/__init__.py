"""The settings of a cluster as one document, for ``argosy cluster export`` and ``argosy cluster apply``.

``model.py`` has a type for each section of the document, and ``spelling.py`` says how its values are written in the
file and in a plan. ``argosy/cli/settings/`` reads and writes the file, and ``argosy/control/handlers/settings/``
compares it with the cluster. A field that is None is not mentioned, and applying the settings leaves it alone. A host
refuses a setting that it does not know, because it would not apply it. Read ``model.py`` first.
"""
