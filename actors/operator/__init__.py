"""The messages with which clients and actors give commands to a host.

A command is the name of a verb, such as ``kv.get``, together with its arguments; ``command.py`` has that message.
``verbs/`` declares each verb with the type of its arguments, and ``arguments.py`` has the arguments
that several verbs share. Calling a verb makes a command, which the type checker can check. Nothing is executed
here: the package ``argosy.control`` does that. The command line imports these modules when it starts, so they must
import no actor and no handler. Read ``verb.py`` first.
"""
