"""The demo of ``examples/wordpress``, which ``argosy demo --app wordpress`` runs.

``play.py`` checks that the user is root and has the necessary programs, starts the machines of ``../lab/``, and
calls the steps in ``steps.py``. They deploy the site on replicated storage, publish a post, rehearse a bad update,
roll out a good one under load, and cut the power of each machine in turn. The posts must be readable after each
power cut; ``blog.py`` writes and reads them over HTTPS, as a user would. The machines are removed whether the demo
passes, fails or is interrupted. Read ``play.py`` first.
"""
