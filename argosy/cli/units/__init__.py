"""The client's side of commands about units: files, names, logs, terminals and registry logins."""
