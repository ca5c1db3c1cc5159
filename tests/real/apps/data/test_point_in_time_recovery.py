"""The guide to point-in-time recovery, run as it is written with PostgreSQL and pgBackRest."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from .... import conda, docker_compose
from ....manual import ROOT, commands
from ... import s3
from ...cluster import argosy_command, environment
from ...network.site import Site, missing, running_site
from .. import stock_images
from ..project import RELEASE_S
from ..stock_images import POSTGRES

_MISSING = missing()
pytestmark = [pytest.mark.skipif(bool(_MISSING), reason=_MISSING)]

GUIDE = ROOT / "docs/guides/point-in-time-recovery.md"
WITH_PGBACKREST = replace(POSTGRES, packages=f"{POSTGRES.packages} pgbackrest")


def run(site: Site, text: str) -> str:
    """The output of a shell command in the example's folder, on the machine whose engine builds the image."""
    variables = environment(
        site.folder,
        ARGOSY_CONTEXT=str(site.folder / "h1/context.toml"),
        ARGOSY_COMPOSE=str(docker_compose.program()),
        DOCKER_HOST="unix:///run/docker.sock",
        DOCKER_CONFIG=str(site.folder / "docker"),
    )
    script = f'argosy() {{ {argosy_command()} --timeout={RELEASE_S} "$@"; }}; cd ledger && {text}'
    done = subprocess.run(
        site[1].command("bash", "-o", "pipefail", "-c", script),
        env=variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=RELEASE_S,
        check=False,
    )
    assert done.returncode == 0, f"{text}: {done.stdout}{done.stderr}"
    return done.stdout


@contextmanager
def s3_server(site: Site) -> Iterator[str]:
    """Serve a bucket over TLS, which pgBackRest requires, on the client's machine. Yield the lines for ``.env``."""
    (site.folder / "s3/wal").mkdir(parents=True, exist_ok=True)
    key, certificate = site.folder / "s3.key", site.folder / "s3.crt"
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=s3"
    subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
    host = site.network.addresses["op"]
    rclone = conda.program("rclone", "rclone>=1.65", "rclone")
    options = f"--config=/dev/null --addr={host}:9000 --auth-key={s3.KEY},{s3.SECRET} --cert={certificate} --key={key}"
    serve = site.client.command(str(rclone), "serve", "s3", *options.split(), str(site.folder / "s3"))
    with subprocess.Popen(serve) as server:
        try:
            yield f"S3_BUCKET=wal\nS3_HOST={host}\nS3_PORT=9000\nS3_VERIFY_TLS=n\nS3_KEY={s3.KEY}\nS3_SECRET={s3.SECRET}\n"
        finally:
            server.kill()


def follow(folder: Path, texts: list[str]) -> list[str]:
    """Run commands on a new server, and return the rows that they count. Only the bucket and the backups outlast it."""
    own = folder / f"site{len(list(folder.glob('site*')))}"
    own.mkdir()
    (own / "s3").symlink_to(folder / "s3")
    shutil.copytree(ROOT / "examples/ledger", own / "ledger")
    with running_site(own, agents=0) as site, s3_server(site) as variables:
        (own / "ledger/.env").write_text(f"DB_PASSWORD=first-password\n{variables}")
        stock_images.load(site[1].engine(), WITH_PGBACKREST)
        run(site, "echo made-up | argosy secret set restic-password")
        outputs = [(text, run(site, text.replace("/mnt/backups", str(folder / "backups")))) for text in texts]
        run(site, "argosy app exec -u postgres ledger db pgbackrest check")  # the new timeline is archived, too
    return [output.strip() for text, output in outputs if "count(*)" in text]


def test_rows_return_after_a_dropped_table_and_after_a_lost_machine(tmp_path: Path) -> None:
    (tmp_path / "s3").mkdir()
    texts = [command.text for command in commands(GUIDE)]
    loss = next(number for number, text in enumerate(texts) if "--data-only" in text)
    assert follow(tmp_path, texts[:loss]) == ["1000", "1500"]
    assert follow(tmp_path, texts[loss:]) == ["2000"]
