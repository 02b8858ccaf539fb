"""Loads all that a package has, on its own interpreter: each module of the agent, and each compiled library.

The folder of the package's libraries is its argument. It prints the number of modules.
"""

import importlib
import pkgutil
import sqlite3
import sys
from pathlib import Path

libraries = Path(sys.argv[1])
sys.path.insert(0, str(libraries))

ours = [each.name for each in pkgutil.walk_packages([str(libraries / "agent")], "agent.")]
ours.remove("agent.cli.__main__")  # it would run the command
for name in ours:
    module = importlib.import_module(name)
    for attribute in list(vars(module)):
        getattr(module, attribute)  # resolves a lazy import

(standard,) = Path(sys.prefix).glob("lib/python3.*/lib-dynload")
compiled = [
    str(file.relative_to(folder)).partition(".")[0].replace("/", ".")
    for folder in (standard, libraries)
    for file in folder.rglob("*.so")
]
for name in compiled:
    importlib.import_module(name)

assert sqlite3.connect("").execute("select 1").fetchone() == (1,)
sys.stdout.write(f"{len(ours)} {len(compiled)}\n")
