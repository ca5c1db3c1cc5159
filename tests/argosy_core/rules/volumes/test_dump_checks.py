"""Dump commands with pipes in real shells, and dumps that are empty."""

from __future__ import annotations

import bz2
import gzip
import lzma
import subprocess
from compression import zstd

import pytest

from argosy_core.rules.backups.dump_checks import checked, is_empty

each_shell = pytest.mark.parametrize("shell", [["dash"], ["bash"], ["busybox", "sh"]], ids=" ".join)


def run(shell, script):
    command = checked(["/bin/sh", "-c", script])
    done = subprocess.run([*shell, *command.words[1:]], capture_output=True, text=True, check=False)
    return done.returncode, done.stdout, command.is_reliable


@each_shell
@pytest.mark.parametrize(
    "script",
    [
        "FIRST | cat",
        "echo a | FIRST | cat",
        "echo a | FIRST; true",
        "exec FIRST 2>&1|cat\n",
        "cd / && FIRST |\n cat && true",
        'set -e; export A=$(echo a); B="${A} $(echo b);" FIRST | cat;',
        "FIRST 'a;b' \\\n \"c && d\" | cat; true",
    ],
)
def test_a_dump_fails_if_any_program_of_its_pipe_does(shell, script):
    good = script.replace("FIRST", "sh -c 'cat >/dev/null; echo rows' </dev/null").replace("echo a |", "true |")
    assert run(shell, good) == (0, "rows\n", True)
    assert run(shell, good.replace("echo rows", "echo rows; exit 4"))[0]


@each_shell
@pytest.mark.parametrize(
    "script",
    [
        "sh -c 'echo rows | cat'",
        "for a in rows; do echo $a; done | cat",
        "(echo rows) | cat",
        "echo rows | cat || true",
        "echo $(echo rows | cat)",
        "cat <<END | cat\nrows\nEND",
        "echo rows | cat # why",
        "(set -o pipefail) 2>/dev/null && set -o pipefail; echo rows | cat",
    ],
)
def test_any_other_pipe_has_its_output_and_is_not_relied_on(shell, script):
    assert run(shell, script) == (0, "rows\n", False)


@pytest.mark.parametrize("inner", ["sh -c 'false | cat'", 'bash -ec "false | cat"'])
def test_pipefail_does_not_reach_an_inner_shell(inner):
    assert run(["bash"], f"set -o pipefail; {inner}") == (0, "", False)


@pytest.mark.parametrize("inner", ["bash -o pipefail -c 'false | cat'", "bash -c 'set -o pipefail; false | cat'"])
def test_an_inner_shell_may_set_pipefail_itself(inner):
    assert run(["dash"], inner) == (1, "", True)


def test_pipefail_is_set_for_those_where_the_shell_has_it():
    assert run(["bash"], "(exit 4) | cat") == (4, "", False)


@pytest.mark.parametrize(
    ("words", "is_reliable"),
    [
        (("pg_dump", "shop"), True),
        (("sh", "-c", "a || b"), True),
        (("bash", "-o", "pipefail", "-c", "a | b"), True),
        (("su", "postgres", "-c", "a | b"), False),
    ],
)
def test_other_commands_run_as_they_are(words, is_reliable):
    assert checked(words) == (words, is_reliable)


@pytest.mark.parametrize("compress", [bytes, gzip.compress, bz2.compress, lzma.compress, zstd.compress])
def test_compressed_emptiness_is_empty(compress):
    assert is_empty(compress(b""))
    assert not is_empty(compress(b"\0"))


def test_an_empty_frame_of_lz4_is_empty_and_a_mere_magic_number_is_not():
    assert is_empty(bytes.fromhex("04224d186440a700000000055dcc02"))
    assert not is_empty(b"BZh is a word")
