"""Authenticates callers of the APIs: etcd's users, operators and units.

``users.py`` verifies the passwords and tokens of etcd's users, and ``operators.py`` identifies the callers of
fleet's API. ``unit_tokens.py`` recognizes a unit by its token, and limits it to the keys that its ``Keys=`` names.
``../policy.py`` uses these results to decide about a request. Checking a password is slow, so it runs on a thread,
and clients take turns: a flood of wrong passwords must not lock out the others. The tokens of etcd's users are
signed with a secret of the cluster, so one host accepts what another has issued. Read ``users.py`` first.
"""
