"""The command `deploy/trial down`: it removes this checkout's trial, lists the account's, or removes a named one."""

import argparse
import re
import shutil
from typing import NoReturn

from deploy import trial_search
from deploy.account import account_id
from deploy.programs import Aws, Failed, confirm, say
from deploy.trial_removal import Removal
from deploy.trial_state import KEYS, STATE, VARIABLES, Trial, terraform


def down(given: argparse.Namespace) -> None:
    if given.name:
        remove_named(Aws(given.region), given.name, yes=given.yes)
    elif given.region or not VARIABLES.exists():
        list_trials(given.region)
    else:
        remove_own(Trial.load(), yes=given.yes)


def list_trials(region: str | None) -> NoReturn:
    """Fail with the account's trials. Even a single one may be a colleague's, so it must be named."""
    aws = Aws(region or trial_search.home_region())
    account = account_id(aws)
    regions = [region] if region else trial_search.enabled_regions(aws)
    say(f"Looking for trials of account {account} in {region or f'{len(regions)} regions'}.")
    lines = trial_search.search(regions) or ["There is none. Begin one with: deploy/trial image REGION"]
    raise Failed("\n".join([*lines, "Nothing was removed."]))


def remove_named(aws: Aws, name: str, *, yes: bool) -> None:
    """Remove what costs money. This checkout's files are neither needed nor changed."""
    account = account_id(aws)
    if name not in trial_search.trials_in(aws):
        say(f"No trial in {aws.region} is named {name}.")
        list_trials(aws.region)
    if doubt := trial_search.doubt_about_group(aws, name):
        raise Failed(f"{doubt}\nNothing was removed. Afterwards, repeat your command.")
    removal = Removal(aws, account, name)
    removal.require_unprotected()
    summary = trial_search.summary(aws, name)
    confirm(f"{summary}. This removes it from account {account}, with its data, backups and images.", yes=yes)
    try:
        removal.remove_instances()
        removal.remove_storage()
    except Failed as error:
        raise Failed(f"{error}\n{name} may still cost money. Fix that cause, and repeat your command.") from None
    say(f"Removed {name}, except for what follows. AWS deletes a KMS key after 30 days; until then it is free.")
    for line in removal.rest():
        say(line)


def remove_own(trial: Trial, *, yes: bool) -> None:
    """Remove everything. The local files go last, so that a run that fails can be repeated."""
    removal = Removal(trial.aws, trial.account, trial.name)
    removal.require_unprotected()
    confirm(f"This removes {trial.name} from {trial.region}, with its data, backups, images and network.", yes=yes)
    try:
        removal.remove_instances()
        if STATE.exists():
            terraform(trial, "destroy")
        removal.remove_storage()  # also what an interrupted Terraform has not recorded
    except Failed as error:
        raise Failed(
            f"{error}\n{trial.name} may still cost money. "
            f"To delete it without Terraform: deploy/trial down {trial.region} {trial.name}"
        ) from None
    VARIABLES.unlink()
    shutil.rmtree(KEYS, ignore_errors=True)
    say(f"Removed {trial.name}." + " AWS deletes its KMS key in 30 days; until then it is free." * bool(trial.size))
    for line in removal.rest():
        say(line)


def region_name(text: str) -> str:
    if not re.fullmatch(r"[a-z]+(-[a-z]+)+-\d+", text):
        raise argparse.ArgumentTypeError(f"{text!r} is no region, such as eu-west-1")
    return text
