"""Commands that swap the storage of two units report a failed start, and name a way back that works."""

from __future__ import annotations

from pathlib import Path

from ..cluster import port_offset, run_argosy


def test_a_failed_swap_is_reported_and_the_earlier_files_undo_it(tmp_path: Path) -> None:
    def run(*words: str, status: int = 0) -> str:
        done = run_argosy(tmp_path, *words)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stderr

    def files(storage: str, check: str) -> list[str]:
        units = ["db.service", "log.service"]
        for unit, piece in zip(units, storage, strict=True):
            commands = f"ExecStartPre=/bin/{check}\nExecStart=/bin/sleep 3000\n"
            (tmp_path / unit).write_text(f"[Service]\nStateDirectory=swap-{piece}\n{commands}")
        return units

    place = ("--dir", str(tmp_path / "cluster"))
    with port_offset(1) as offset:
        try:
            run("up", "--machines", "1", *place, "--port-offset", str(offset), "--detach")
            run("unit", "apply", *files("ab", "true"))
            for verb in ("apply", "update"):
                assert f"the way back is 'argosy unit {verb}" in run("unit", verb, *files("ba", "false"), status=1)
                run("unit", verb, *files("ab", "true"))
        finally:
            run_argosy(tmp_path, "down", *place)
