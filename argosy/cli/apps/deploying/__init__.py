"""Turns a project into a release, for ``app plan`` and ``app deploy``.

``preparation.py`` takes the command's options, and ``target.py`` finds the application or clone that they mean.
``loading.py`` has the project translated into unit files, and pins the versions of its images, files and secrets in
them, so that those files alone define the release. ``consent.py`` lets the user decide on the harms that the
cluster has found in a trial plan. Existing data is copied, and secrets are set, only after that plan has passed.
Files and secrets are uploaded last, because the cluster soon deletes those that no unit refers to. ``app plan``
stores nothing, except for the images with ``--push``. Read ``preparation.py`` first, and then ``loading.py``.
"""
