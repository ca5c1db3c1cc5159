"""The records and rules of rehearsals, which try something in an isolated clone of an application.

A rehearsal tries a deployment, an automatic update of images, or the restore of a backup, which is called a drill.
For an update, ``updates.py`` chooses the new images, and ``data_formats.py`` holds back those that may not fit the
existing data. ``comparison.py`` judges services without a health check by how the live release behaves. Nobody
watches an update, so in doubt it changes nothing, and it never tries a rejected image again. The leader takes the
steps, in ``argosy/control/rehearsals/``. Read ``records.py`` first, which has the purposes, verdicts and outcomes.
"""
