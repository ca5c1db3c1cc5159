"""The commands of ``argosy app``.

``app.py`` defines the group, and the commands that plan, deploy, show, roll back and remove an application. It
loads the commands of the other modules only when they are used. The modules here mostly define options and print
results; ``../../apps/`` reads the project, prepares its release and follows it. In the folder of a project,
``../own_application.py`` supplies the application's name if the user has left it out. Every ``app`` command imports
``app.py`` and ``options.py``, so those two must import lazily whatever only a deployment needs. Read ``app.py``
first. The commands that back up and restore an application are in ``../backups/``.
"""
