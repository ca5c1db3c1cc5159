"""Checks what the demo needs, plays its steps, and removes its machines however it ends."""

from __future__ import annotations

import fcntl
import os
import shlex
import shutil
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from http.client import HTTPException
from pathlib import Path
from typing import NoReturn

from argosy_core.rules.apps.project import ProjectError

from ... import examples
from ...apps.projects.compose import find_program
from ...provision import local_cluster
from ...session import ClientSession
from .. import base_images
from ..lab import cluster as lab
from ..lab.forwarding import forward
from ..lab.network import LabError, in_network
from ..signals import ignore_signals, interrupt_on_signals
from ..stage import STEP_S, DemoFailed, Stage, failed
from .blog import HOST, USER, Post
from .steps import SERVICES, Steps, packages_of

#: The port of loopback at which a browser finds the site, before the offset.
PORT = local_cluster.INGRESS_HTTPS + 1
#: The folder below ``--dir`` that belongs to the demo.
FOLDER = "wordpress-demo"


def run(folder: Path, offset: int, once: bool) -> int:
    """Play the demo; returns the exit status."""
    interrupt_on_signals()
    is_played = False
    try:
        _check()
        with ExitStack() as stack:
            cluster = stack.enter_context(_cluster(folder / FOLDER))
            listener = None if once else stack.enter_context(_listen(PORT + offset))
            stage = Stage(ClientSession(str(cluster.context), cluster.endpoints, STEP_S))
            bases = _base_images(stage)
            cluster.power_on()
            stage.say("three machines and a workstation are up: offline namespaces, each with its own Docker engine")
            stack.enter_context(in_network(cluster.workstation.process))
            steps = Steps(stage, cluster)
            post = _play(stage, steps, bases)
            is_played = True
            if listener is not None:
                _stay(cluster, steps, post, listener)
    except (DemoFailed, LabError, ProjectError, OSError, HTTPException) as error:
        return failed(error)
    except KeyboardInterrupt:
        return 0 if is_played else 130
    print("all steps passed; everything is stopped")
    return 0


def _check() -> None:
    if os.geteuid() != 0:
        raise DemoFailed("it needs root, for three machines with a Docker engine each: sudo make demo APP=wordpress")
    if not shutil.which("apt-get"):
        raise DemoFailed("its images are made from Debian's packages, and this machine has no apt-get")
    if reason := lab.missing() or lab.missing_for_storage():
        raise DemoFailed(reason)
    if not shutil.which("docker"):
        raise DemoFailed("the program docker is missing; as root: apt-get install docker-cli")
    find_program()


def _listen(port: int) -> socket.socket:
    try:
        return socket.create_server(("127.0.0.1", port))
    except (OSError, OverflowError) as error:
        raise DemoFailed(f"port {port} cannot be opened for your browser: {error}; use --port-offset") from None


@contextmanager
def _cluster(folder: Path) -> Iterator[lab.Cluster]:
    """Machines that are off.  Afterwards, only the logs of a demo that failed are left in the folder."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        lock = os.open(folder, os.O_RDONLY)
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        raise DemoFailed(f"another demo runs in {folder}; stop it, or use another --dir") from None
    except OSError as error:
        raise DemoFailed(f"no cluster can be created in {folder}: {error}; use another --dir") from None
    cluster = lab.Cluster(folder)
    _remove_files(folder, "*.log")
    try:
        yield cluster
    except Exception, SystemExit:
        cluster.save_logs()
        if any(folder.glob("*.log")):
            print(f"the logs of the machines are in {folder}")
        raise
    finally:
        ignore_signals()
        cluster.remove()
        _remove_files(folder)
        with suppress(OSError):  # it has logs
            folder.rmdir()
        os.close(lock)


def _remove_files(folder: Path, *patterns: str) -> None:
    shutil.rmtree(folder / "wordpress", ignore_errors=True)
    for pattern in ("argosy", "authority.pem", *patterns):
        for file in folder.glob(pattern):
            file.unlink()


def _base_images(stage: Stage) -> dict[str, Path]:
    packages = [packages_of(examples.folder() / "wordpress" / service) for service in SERVICES]
    is_cached = all(base_images.archive_path(names).exists() for names in packages)
    doing = "the base images are in" if is_cached else "unpacking Debian's packages into base images, in"
    stage.say(f"{doing} {base_images.cache_folder()}")
    with ThreadPoolExecutor() as threads:
        return dict(zip(SERVICES, threads.map(base_images.archive, packages), strict=True))


def _play(stage: Stage, steps: Steps, bases: dict[str, Path]) -> Post:
    steps.prepare(examples.folder() / "wordpress", bases)
    steps.found_cluster()
    with stage:
        steps.enable_storage()
        steps.deploy()
        post = steps.write_post()
        steps.rehearse_bad_update(post)
        steps.roll_out(post)
        steps.lose_each_machine(post)
    return post


def _stay(cluster: lab.Cluster, steps: Steps, post: Post, listener: socket.socket) -> NoReturn:
    """Say what to open and to try, and serve the browser until Ctrl-C."""
    program = cluster.folder / "argosy"
    authority = cluster.folder / "authority.pem"
    program.touch(0o700)
    program.write_text(f'#!/bin/sh\nexec {shlex.join(steps.command_line)} "$@"\n')
    authority.write_text(steps.authority)
    site = f"https://{HOST}:{listener.getsockname()[1]}"
    print(f"\nall steps passed; open:\n  {site}{post.page}   the post ({authority} signs the certificate)")
    print(f"  {site}/wp-admin/   log in as {USER}, with the password {steps.password}")
    print(f"try, as root:  {shlex.quote(str(program))} app status blog\nCtrl-C stops everything", flush=True)
    forward(listener, (lab.FLOATING_ADDRESS, 443))
