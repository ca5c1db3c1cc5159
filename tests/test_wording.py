"""No decision depends on the wording of one of Argosy's own messages.

Messages may be reworded, so programs decide by the causes in ``argosy_core/rules/causes.py``.
"""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator

import pytest

from .test_tidy import PACKAGES, ROOT, modules, nodes

#: On the worker that has read the files already.
pytestmark = pytest.mark.xdist_group("tidy")
#: These folders drive other programs, and must read their output.
DRIVERS = ("argosy/drivers/", "argosy/cli/provision/", "argosy/cli/demo/")
#: The functions that may look into a message, each with the reason.
ALLOWED = {
    "argosy_core/rules/causes.py:cause_of_old_message": "a record of a host before 0.6.0",
    "argosy_core/rules/records/units.py:is_loss": "a record of a host before 0.6.0",
    "argosy_core/rules/records/units.py:is_failure": "a record of a host before 0.6.0",
    "argosy/cli/commands/apps/output.py:_is_partly_undone": "a record of a host before 0.6.0",
    "actors/operator/verb.py:is_unknown_verb": "the answer of an older host",
    "argosy/cli/apps/projects/compose.py:config": "the output of Docker Compose",
    "transport/ssh_tunnel.py:could_ask_user": "the output of ssh",
    "kernel/util/documents.py:load_toml": "the error of a library",
    "argosy/control/handlers/traffic/routes.py:_note_outdated": "the code before the colon of a machine's problem",
    "argosy_core/rules/apps/wording.py:about_unit": "only grammar: a name replaces the pronoun in a sentence for people",
    "argosy_core/rules/troubles/infrastructure/machines.py:_of_problem": "the uses of a full disk, which released hosts store in this form",
}
MESSAGE = re.compile(
    r"(^|\.)(reason|why|problem|detail|failure|refusal|relapse|complaint)$|^str\(\w*(error|refusal)\)$"
)
PHRASE = re.compile(r"[a-z]{2} [a-z]{2}")
IN_SCRIPTS = re.compile(
    r"\b(reason|why|problem|detail|failure|message|summary|state)\??\.(\w+sWith|includes|match)\([\"'/]"
)


def is_message(node: ast.expr) -> bool:
    if isinstance(node, ast.Subscript) and isinstance(node.slice, ast.Constant):
        return MESSAGE.search(str(node.slice.value)) is not None
    return isinstance(node, ast.Name | ast.Attribute | ast.Call) and MESSAGE.search(ast.unparse(node)) is not None


def is_text(node: ast.expr) -> bool:
    return isinstance(node, ast.Constant) and isinstance(node.value, str)


def is_phrase(node: ast.expr) -> bool:
    return is_text(node) and PHRASE.search(node.value) is not None


def reads_wording(node: ast.AST) -> bool:
    match node:
        case ast.Call(ast.Attribute(subject, "startswith" | "endswith"), [wanted, *_]):
            is_code = isinstance(subject, ast.Attribute) and subject.attr == "code"
            return is_message(subject) or (is_phrase(wanted) and not is_code)
        case ast.Call(ast.Attribute(_, "search" | "match" | "fullmatch" | "findall"), [*_, subject]):
            return is_message(subject)
        case ast.Compare(left, [ast.In() | ast.NotIn()], [right]):
            return is_text(left) and is_message(right)
        case ast.Compare(left, [ast.Eq() | ast.NotEq()], [right]):
            return is_phrase(right) and is_message(left)
    return False


def places() -> Iterator[str]:
    for path, tree in (module for package in PACKAGES for module in modules(package)):
        name = str(path.relative_to(ROOT))
        if name.startswith(DRIVERS):
            continue
        functions = [node for node in nodes(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
        for node in filter(reads_wording, nodes(tree)):
            around = [function.name for function in functions if function.lineno <= node.lineno <= function.end_lineno]
            yield f"{name}:{around[-1] if around else node.lineno}"


def test_no_code_decides_by_the_wording_of_a_message() -> None:
    """Give the failure a type or a code.  What reads an older host or another program belongs in ALLOWED."""
    assert sorted(set(places())) == sorted(ALLOWED)


def test_no_page_decides_by_the_wording_of_a_message() -> None:
    scripts = list((ROOT / "argosy/gateway/page").rglob("*.js"))
    assert scripts and [path.name for path in scripts if IN_SCRIPTS.search(path.read_text())] == []


@pytest.mark.parametrize(
    "source",
    [
        'why.startswith("Max")',
        'row["reason"].endswith(STOPPED)',
        '"ACME" in row.problem',
        '"gone" in str(error)',
        "PATTERN.search(release.reason)",
        'move.why == "it was lost"',
        'text.startswith("may run it")',
    ],
)
def test_the_usual_ways_to_read_a_message_are_found(source: str) -> None:
    assert reads_wording(ast.parse(source, mode="eval").body)
