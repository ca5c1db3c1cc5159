#!/usr/bin/env python3
"""Build a system image, and sign, publish and roll it out if its hash has changed.

Run this weekly in a CI job, after 'apt-get update', with an administrator's credentials in ARGOSY_CONTEXT.
It keeps no state: the release's version contains the hash, so a run finishes what the previous one has left.
It exits with 1 if a step fails, if a rollout has been stopped, or if the reboots would erase data.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any


def argosy(*words: str | Path) -> Any:
    """Return the answer of a command, or exit after its error message."""
    done = subprocess.run(["argosy", *words, "--json"], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode:
        sys.exit(f"{done.stdout}'argosy {words[0]} {words[1]}' has failed")
    return json.loads(done.stdout)


def running_rollout(channel: str) -> dict[str, Any] | None:
    """Return the channel's rollout.  Exit if it is stopped, because a new one would override that decision."""
    status = argosy("release", "status", "--channel", channel)
    rollout: dict[str, Any] | None = status["rollout"]
    if rollout is not None and (status.get("halted") or rollout["state"] != "running"):
        state = "halted" if status.get("halted") else rollout["state"]
        sys.exit(
            f"the rollout of {rollout['version']} is {state}: {rollout['reason'] or status.get('verdict')}; "
            f"run 'argosy release resume --channel {channel}', or roll out another release by hand"
        )
    return rollout


def publish(system: str, version: str, sequence: int, options: argparse.Namespace) -> None:
    """Make a signed release of a system, and upload it.  The key is only read here."""
    release = Path(system).with_suffix(".release")
    argosy("release", "build", system, release, "--version", version, "--sequence", str(sequence))
    for key in options.key:
        argosy("release", "sign", release, "--key", key)
    argosy("release", "publish", release, "--channel", options.channel)


def update(folder: Path, options: argparse.Namespace) -> str:
    """Take the steps that are still missing, and return the outcome."""
    channel = options.channel
    built = argosy("os", "build", "--debian", options.debian, "--out", folder / "argosy.img", *options.build_options)
    version = f"debian{options.debian}-{built['hash'][:12]}"
    releases = argosy("release", "list", "--channel", channel)
    newest = releases[0] if releases else None
    published = newest if newest is not None and newest["version"] == version else None
    if published is None or (published["expired"] and not published["rollout"]):
        publish(built["system"], version, newest["sequence"] + 1 if newest else 1, options)
        print(f"{version} is published", flush=True)
    rollout = running_rollout(channel)
    if published is not None and rollout is not None:
        if rollout["sequence"] == published["sequence"]:
            return f"{version} is unchanged"
        if int(rollout["began"]) > published["created"]:
            sys.exit(f"{rollout['version']} was rolled out instead of {version}; only 'release rollout' changes that")
    argosy("release", "rollout", version, "--channel", channel, "--soak", options.soak, "--refuse-data-loss")
    return f"{version} is being rolled out"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--debian", required=True, help="the release of Debian, such as 13")
    parser.add_argument("--key", required=True, action="append", help="a file of 'argosy release keygen'; repeatable")
    parser.add_argument("--channel", default="stable", help="default: %(default)s")
    parser.add_argument("--soak", default="1h", help="how long each wave runs before the next; default: %(default)s")
    parser.add_argument("build_options", nargs="*", help="after --, further options of 'argosy os build'")
    options = parser.parse_args()
    # An image takes gigabytes, and /tmp may be in memory.
    with tempfile.TemporaryDirectory(prefix="argosy-image-", dir=Path.cwd()) as folder:
        print(update(Path(folder), options))


if __name__ == "__main__":
    main()
