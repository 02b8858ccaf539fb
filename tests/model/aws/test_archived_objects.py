"""The AWS CLI command that restores an archived snapshot."""

import json
import shlex
import subprocess

import pytest

from agent.model.aws.archived_objects import Archived, restore_commands


@pytest.mark.parametrize(
    ("tier", "request_"),
    [
        ("GLACIER", {"Days": 7, "GlacierJobParameters": {"Tier": "Expedited"}}),
        ("DEEP_ARCHIVE", {"Days": 7, "GlacierJobParameters": {"Tier": "Standard"}}),
        ("ARCHIVE_ACCESS", {"GlacierJobParameters": {"Tier": "Expedited"}}),
        ("DEEP_ARCHIVE_ACCESS", {"GlacierJobParameters": {"Tier": "Standard"}}),
    ],
)
def test_each_tier_gets_its_fastest_restore(tier: str, request_: object) -> None:
    """Intelligent-Tiering makes no temporary copy, and refuses a number of days."""
    words = shlex.split(Archived("acme", "a prefix/x.db.zst", tier).restore_command)
    assert words[:7] == ["aws", "s3api", "restore-object", "--bucket", "acme", "--key", "a prefix/x.db.zst"]
    assert words[7] == "--restore-request"
    assert json.loads(words[8]) == request_


def test_a_restore_in_progress_needs_no_command() -> None:
    one, other = Archived("b", "one", "GLACIER", restoring=True), Archived("b", "other", "GLACIER")
    assert restore_commands((one, other)) == other.restore_command
    assert restore_commands((one,)) == ""


@pytest.mark.parametrize(("tier", "kind"), [("GLACIER", "GLACIER"), ("ARCHIVE_ACCESS", "INTELLIGENT_TIERING")])
def test_a_folder_is_restored_by_its_storage_class(tier: str, kind: str) -> None:
    archived = Archived("acme", "a prefix/log/000001/x.zst", tier)
    listing, _, each = map(shlex.split, archived.restore_folder_command.split(" | "))
    assert listing[5:9] == ["--prefix", "a prefix/log/000001/", "--query", f"Contents[?StorageClass=='{kind}'].[Key]"]
    assert each[6:] == [word.replace(archived.key, "{}") for word in shlex.split(archived.restore_command)]


def test_a_shell_restores_each_key_of_a_folder_with_a_quote_in_its_name(tmp_path) -> None:
    archived = Archived("acme", "ann's/log/000001/x.zst", "GLACIER")
    aws = tmp_path / "aws"
    aws.write_text('#!/bin/sh\ncase $2 in list-objects-v2) echo "$6"x.zst ;; *) echo "restored $6" ;; esac\n')
    aws.chmod(0o700)
    shell = ["/bin/sh", "-c", archived.restore_folder_command]
    printed = subprocess.check_output(shell, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}, text=True)
    assert printed == f"restored {archived.key}\n"
