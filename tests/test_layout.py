"""No module of the tests imports a test file or a `conftest.py`. What tests share is in tests/kit/, or beside them."""

import re

import pytest

from tests.kit.checkout import ROOT

# A pattern also finds the imports in scripts that tests hold as strings, and is faster than parsing every file.
IMPORT = re.compile(r"\bfrom (?:tests|\.)[\w.]* import (?:\([^)]*\)|[\w, ]+)|\bimport tests\.[\w.]+")
TEST_FILE = re.compile(r"\b(?:test_\w+|conftest)\b")


def imported_test_files(source: str) -> list[str]:
    return [name for each in IMPORT.findall(source) for name in TEST_FILE.findall(each)]


def test_no_module_imports_a_test_file() -> None:
    paths = [path for path in (*ROOT.glob("tests/**/*.py"), *ROOT.glob("tools/**/*.py")) if not path.samefile(__file__)]
    assert ROOT / "tests/kit/fixtures.py" in paths
    found = {str(path.relative_to(ROOT)): names for path in paths if (names := imported_test_files(path.read_text()))}
    assert not found, "move what they share to tests/kit/, or to a module beside them"


@pytest.mark.parametrize(
    ("source", "names"),
    [
        ("from tests.aws.test_ec2 import listing", ["test_ec2"]),
        ("from tests.aws import (\n    resources,\n    test_ec2,\n)", ["test_ec2"]),
        ("    import tests.aws.test_ec2 as ec2", ["test_ec2"]),
        ("from .test_ec2 import listing", ["test_ec2"]),
        ("SCRIPT = 'from tests.lab.conftest import lab'", ["conftest"]),
        ("from tests.kit.task_rig import run_restore_test", []),
    ],
)
def test_each_form_of_import_is_found(source: str, names: list[str]) -> None:
    assert imported_test_files(source) == names
