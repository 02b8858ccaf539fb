"""Stand-ins for the PATH that refuse what a Mac would: GNU's options and programs, and names that differ only in case.

Each checks its arguments and then runs this machine's program. The shell stays this machine's.
"""

import os
import shutil
from pathlib import Path

OPTIONS = {
    "awk": "F:f:v:",
    "basename": "as:",
    "chmod": "Rfv",
    "cp": "HLPRafinprv",
    "cut": "b:c:d:f:s",
    "date": "Ru",
    "df": "Phikl",
    "dirname": "",
    "du": "ad:chkmsx",
    "grep": "A:B:C:EFHIce:f:hilm:noqrsvwx",
    "gzip": "123456789cdfklnqtv",
    "head": "0123456789c:n:",
    "install": "cdg:m:o:ps",
    "ln": "finsv",
    "mkdir": "m:pv",
    "mktemp": "dqu",
    "mv": "finv",
    "readlink": "fn",
    "realpath": "q",
    "rm": "Rdfirv",
    "sed": "Ee:f:nru",
    "sort": "CVcfk:no:rst:uz",
    "stat": "",
    "tail": "0123456789Fc:fn:q",
    "touch": "achmr:t:",
    "xargs": "0E:I:L:P:n:rs:tx",
}
"""For `getopts`: those that mean the same to GNU's program and to Apple's (file_cmds, text_cmds and shell_cmds)."""

ABSENT = ("flock", "getent", "md5sum", "nproc", "numfmt", "setsid", "sha256sum", "shuf", "tac", "timeout", "wget")

REFUSES = 'refuse() { echo "${0##*/}: $1, as on macOS" >&2; exit 1; }'
CHECKS_OPTIONS = """check() {{
  while getopts ':{options}' option; do [ "$option" != '?' ] || refuse "illegal option in '$*'"; done
  shift $((OPTIND - 1))
  [ "${{0##*/}}" = xargs ] || for word; do case $word in -[-a-zA-Z]*) refuse "$word is taken for a file" ;; esac; done
}}
check "$@"
"""
CHECKS_PRIMARIES = """for word; do
  case $word in -printf | -fprint* | -regextype | -xtype | -executable | -readable) refuse "unknown $word" ;; esac
done
"""
CHECKS_CASE = """{real} "$@" || exit
for written; do :; done
twins=$(PATH={path}; {{ find "$written"; ls -d "$(dirname "$written")"/*; }} | sort -u | tr A-Z a-z | sort | uniq -d)
[ -z "$twins" ] || refuse "$twins: File exists"
"""


def install(folder: Path) -> None:
    """Write the stand-ins into a folder, for the front of PATH."""
    scripts = {name: CHECKS_OPTIONS.format(options=options) for name, options in OPTIONS.items()}
    scripts["find"] = CHECKS_PRIMARIES
    for name, checks in scripts.items():
        real = shutil.which(name, path=os.defpath)
        makes_names = name in ("cp", "ln", "mkdir", "mv")
        runs = CHECKS_CASE.format(real=real, path=os.defpath) if makes_names else f'exec {real} "$@"\n'
        _write(folder / name, checks + runs)
    for name in ABSENT:
        _write(folder / name, "refuse 'command not found'\n")


def _write(path: Path, script: str) -> None:
    path.write_text(f"#!/bin/sh\n{REFUSES}\n{script}")
    path.chmod(0o755)
