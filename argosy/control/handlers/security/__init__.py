"""Commands about users, the identities of machines, and secrets.

``identity.py`` creates join tokens, admits machines, and signs and renews certificates. The transaction that admits
a machine uses up its token, so a token admits one machine. ``access.py`` grants and revokes roles, and shows the
audit log. ``secrets.py`` encrypts secrets before it stores them, and lists their names, but does not read their
values back. ``backup_password.py`` refuses a new password that would lock the cluster out of its backups. The
rights of each role are checked before these handlers run. Read ``identity.py`` first.
"""
