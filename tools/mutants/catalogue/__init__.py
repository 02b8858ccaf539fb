"""All mutants: the `MUTANTS` of every module in this folder. tools/mutants/mutant.py describes the format."""

import importlib
import pkgutil

from tools.mutants.mutant import Mutant

MUTANTS: tuple[Mutant, ...] = tuple(
    mutant
    for module in pkgutil.iter_modules(__path__)
    for mutant in importlib.import_module(f"{__name__}.{module.name}").MUTANTS
)
