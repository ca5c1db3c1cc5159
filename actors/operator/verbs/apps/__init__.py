"""The verbs about applications, which are groups of units that are deployed together.

``app.py`` has the verbs that plan, deploy, show, roll back and remove an application, and ``service.py`` those
about its single services. ``clone.py``, ``preview.py`` and ``rehearsal.py`` concern temporary copies of an
application. A clone is an application, so the verbs of ``app.py`` work on it too. Everyday commands load
``app.py``, so verbs that need slow imports stay in other modules, such as ``choice.py``. Read ``app.py`` first.
"""
