"""Limits the ingress to the machines that an operator names, by giving them a label."""

from __future__ import annotations

from collections.abc import Collection

from actors.operator.verbs import machine as machine_verbs

from ...session import FAILED, ClientSession, die

_LABEL = "argosy-ingress"
#: The metadata that selects those machines.
SELECTOR = f"{_LABEL}=yes"


def label_machines(session: ClientSession, names: Collection[str]) -> list[str]:
    """Give these machines the label.  Returns the names of the other machines that still have it."""
    rows = session.call(machine_verbs.LIST())
    chosen = [row for row in rows if row["name"] in names or row["id"] in names]
    if unknown := sorted(set(names) - {row[field] for row in chosen for field in ("name", "id")}):
        die(f"--machine: there is no machine {', '.join(unknown)}; 'argosy machine list' shows them", FAILED)
    if all(row["state"] != "ready" for row in chosen):
        die("--machine: none of these machines is ready, so the ingress would run nowhere", FAILED)
    for row in chosen:
        session.call(machine_verbs.METADATA(machine=row["id"], metadata={_LABEL: "yes"}))
    return [row["name"] for row in rows if _LABEL in row["metadata"] and row not in chosen]


def unlabel_machines(session: ClientSession, machines: Collection[str]) -> None:
    """Take the label away, which stops the ingress there."""
    for machine in machines:
        session.call(machine_verbs.METADATA(machine=machine, metadata={_LABEL: ""}))
