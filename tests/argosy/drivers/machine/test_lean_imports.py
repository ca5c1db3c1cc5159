"""Servers keep nothing of their modules that they never use."""

from __future__ import annotations

import subprocess
import sys

_MODULE = """
from dataclasses import dataclass
lazy from colorsys import rgb_to_hls

def plain(number: int) -> int: return number

@dataclass
class Point:
    x: int
    def moved(self, by: int) -> int: return self.x + by
    @property
    def double(self) -> int: return 2 * self.x
    @classmethod
    def origin(cls) -> Point: return cls(0)
"""
_USER = """
import sys
from argosy.drivers.machine.lean_imports import drop_annotations
drop_annotations()
from shapes import Point, plain
assert [one.__annotations__ for one in (plain, Point.moved, Point.double.fget, Point.origin)] == [{}] * 4
assert Point.__annotations__ == {"x": int}
assert (plain(1), Point.origin().moved(2), Point(2).double) == (1, 2, 4)
assert "colorsys" not in sys.modules
"""
_RESOLVER = """
import sys
from argosy.drivers.resolver import __main__ as resolver
resolver._load_dns()
resolver.Server
assert not {"idna", "zipfile", "email.message", "cryptography"} & set(sys.modules)
assert len(sys.modules) < 400, len(sys.modules)
"""


def test_functions_lose_their_annotations_and_nothing_else(tmp_path):
    (tmp_path / "shapes.py").write_text(_MODULE)
    subprocess.run([sys.executable, "-c", _USER], cwd=tmp_path, check=True)


def test_the_resolver_loads_few_modules():
    subprocess.run([sys.executable, "-c", _RESOLVER], check=True)
