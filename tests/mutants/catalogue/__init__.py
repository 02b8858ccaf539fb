"""The mutants. Each is one mistake that somebody could make in this code, and what would notice it."""

from __future__ import annotations

from tests.mutants.catalogue.addresses import ADDRESSES
from tests.mutants.catalogue.archiving import ARCHIVING
from tests.mutants.catalogue.backups import BACKUPS
from tests.mutants.catalogue.certifying import CERTIFYING
from tests.mutants.catalogue.contradictions import CONTRADICTIONS
from tests.mutants.catalogue.false_deaths import FALSE_DEATHS
from tests.mutants.catalogue.founding import FOUNDING
from tests.mutants.catalogue.ignorance import IGNORANCE
from tests.mutants.catalogue.keeping import KEEPING
from tests.mutants.catalogue.leaving import LEAVING
from tests.mutants.catalogue.living import LIVING
from tests.mutants.catalogue.proof import PROOF
from tests.mutants.catalogue.removing import REMOVING
from tests.mutants.catalogue.replacing import REPLACING
from tests.mutants.catalogue.settings import SETTINGS
from tests.mutants.catalogue.sharing import SHARING
from tests.mutants.catalogue.succession import SUCCESSION
from tests.mutants.catalogue.upgrading import UPGRADING
from tests.mutants.catalogue.upkeep import UPKEEP
from tests.mutants.catalogue.ways import WAYS

MUTANTS = (
    *REMOVING,
    *FALSE_DEATHS,
    *IGNORANCE,
    *FOUNDING,
    *LIVING,
    *CONTRADICTIONS,
    *PROOF,
    *SUCCESSION,
    *KEEPING,
    *LEAVING,
    *REPLACING,
    *UPKEEP,
    *WAYS,
    *CERTIFYING,
    *SETTINGS,
    *UPGRADING,
    *SHARING,
    *ARCHIVING,
    *BACKUPS,
    *ADDRESSES,
)
