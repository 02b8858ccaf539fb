"""The options of `recover` for restoring a copy of another site's bucket, and their checks."""

import argparse
import re

from agent.model.bucket.sites import OLD_SITE, is_cluster_url


def add_copy_arguments(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("from another site")
    text = "restore the bucket copy at s3://BUCKET/PREFIX/NAME here, and fence its source site"
    group.add_argument("--from-copy", type=_url, metavar="URL", help=text)
    group.add_argument("--planned", action="store_true", help="first stop that site's writes, so that none is lost")
    group.add_argument("--old-profile", default="", metavar="NAME", help="the AWS profile for that site, if it differs")
    text = (
        f"only in a repeat: `{OLD_SITE}` fences an excluded site; `generation-N` restores again, over this site's data"
    )
    group.add_argument("--give-up", type=_given_up, metavar="WHAT", help=text)


def _given_up(text: str) -> str:
    if not re.fullmatch(rf"{OLD_SITE}|generation-[1-9][0-9]*", text):
        raise argparse.ArgumentTypeError(f"expected {OLD_SITE} or generation-N, as --dry-run prints it, got {text!r}")
    return text


def _url(text: str) -> str:
    url = text.rstrip("/")
    if not is_cluster_url(url):
        raise argparse.ArgumentTypeError(f"expected s3://BUCKET/PREFIX/NAME, got {text!r}")
    return url


def check_copy_arguments(parser: argparse.ArgumentParser, args: argparse.Namespace) -> None:
    if not args.from_copy and (args.planned or args.old_profile or args.give_up or OLD_SITE in args.exclude):
        parser.error(f"--planned, --old-profile, --give-up and --exclude {OLD_SITE} need --from-copy")
    if args.give_up == OLD_SITE and OLD_SITE in args.exclude:
        parser.error(f"--give-up {OLD_SITE} fences that site: leave out --exclude {OLD_SITE}")
    if args.planned and (args.as_of or args.at or args.source or OLD_SITE in args.exclude):
        parser.error(
            f"--planned moves the old site's last state: leave out --as-of, --at, --from and --exclude {OLD_SITE}"
        )
