"""The handlers of commands, in a folder for each subject.

A handler is a function that takes a ``Call`` and the arguments of its verb, and returns the answer. Before it runs,
the control actor has checked the caller's right and the types of the arguments. Except for locks, it changes the store
only through its ``Call``. For long work, it records what is wanted, and the leader does the rest.
A handler may use those of a lower subject, in the order that tests/test_tidy.py enforces. To add a command, declare its
verb in ``actors/operator/verbs/``, write its handler here, and list both in the control package's table. Read
``kv/keys.py`` first.
"""
