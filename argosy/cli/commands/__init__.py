"""The commands of ``argosy``: their options, their help, and the requests that they send.

Most groups of commands, such as ``volume``, have a module of their name, here or in their subject's folder. A
typical command takes the session, sends a request, and returns an ``Answer``, which a decorator of ``options.py``
prints as text or as JSON. The table ``COMMANDS`` in ``../main.py`` names the top-level commands, and large groups
have such a table of their own. Import lazily whatever only some commands of a module need, and keep every
``__init__.py`` free of imports. After you add a command, run ``make reference``, so that the help lists it. Read
``traffic/service.py`` first, as a short example, and then ``options.py``.
"""
