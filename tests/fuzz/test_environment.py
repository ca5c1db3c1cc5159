"""The guided half of ``make fuzz`` runs on Python 3.14, so what it imports must not use other newer syntax than ``lazy``."""

import ast
import subprocess
import sys
from pathlib import Path

from ..test_tidy import ROOT
from .eager import without_lazy

LIST = """
import sys
sys.set_lazy_imports_filter(lambda importer, *_: importer.partition(".")[0] in sys.stdlib_module_names)
import tests.fuzz.targets
print(*(getattr(module, "__file__", None) for module in list(sys.modules.values())), sep="\\n")
"""


def test_the_parsers_have_the_syntax_of_python_3_14():
    loaded = map(Path, subprocess.check_output([sys.executable, "-c", LIST], cwd=ROOT, text=True).splitlines())
    own = [path for path in loaded if path.suffix == ".py" and path.is_relative_to(ROOT) and ".venv" not in path.parts]
    assert ROOT / "argosy_core/rules/unitfile/syntax.py" in own
    for path in own:
        ast.parse(without_lazy(path.read_bytes()), path, feature_version=(3, 14))
