"""The sources of the web pages, which no compiler checks."""

from __future__ import annotations

import re
from pathlib import Path

from argosy import gateway

PAGE = Path(gateway.__file__).parent / "page"
SOURCES = {path: path.read_text() for path in PAGE.rglob("*.js")}
_IMPORT = re.compile(r'^import \{ (.*) \} from "(.*)";$', re.MULTILINE)
_EXPORT = re.compile(r"^export (?:async )?(?:const|function|class) (\w+)", re.MULTILINE)


def test_no_script_turns_text_into_markup_or_code() -> None:
    sinks = re.compile(r"innerHTML|outerHTML|insertAdjacentHTML|document\.write|DOMParser|\beval\(|new Function")
    assert [path.name for path, text in SOURCES.items() if sinks.search(text)] == []


def test_every_import_exists_and_is_used() -> None:
    for path, text in SOURCES.items():
        for names, module in _IMPORT.findall(text):
            exported = _EXPORT.findall(SOURCES[(path.parent / module).resolve()])
            for name in names.split(", "):
                assert name in exported, f"{path.name} imports {name}"
                assert re.search(rf"\b{name}\b", _IMPORT.sub("", text)), f"{path.name} does not use {name}"


def test_every_export_is_imported() -> None:
    imported = {
        ((path.parent / module).resolve(), name)
        for path, text in SOURCES.items()
        for names, module in _IMPORT.findall(text)
        for name in names.split(", ")
    }
    assert {(path, name) for path, text in SOURCES.items() for name in _EXPORT.findall(text)} == imported
