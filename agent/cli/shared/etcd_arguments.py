"""The arguments with which an operator names an etcd and the certificates for it."""

import argparse
from pathlib import Path
from urllib.parse import urlsplit

from agent.etcd.channels import TlsFiles


def is_client_url(text: str) -> bool:
    """Return whether the text is an HTTP or HTTPS URL with a host and a port, and without a path or a login."""
    try:
        url = urlsplit(text)
        is_url = url.scheme in ("http", "https") and url.hostname and url.port and url.path in ("", "/")
    except ValueError:
        return False
    return bool(is_url) and "@" not in text


def add_tls_arguments(parser: argparse.ArgumentParser, purpose: str) -> None:
    for option, what in (("cacert", "CA certificate"), ("cert", "client certificate"), ("key", "private key")):
        parser.add_argument(f"--{option}", type=Path, metavar="FILE", help=f"the {what} for {purpose}")


def check_tls_arguments(parser: argparse.ArgumentParser, args: argparse.Namespace) -> None:
    if (args.cert is None) != (args.key is None) or (args.cert and not args.cacert):
        parser.error("--cert and --key go together, and need --cacert")


def tls_files(args: argparse.Namespace) -> TlsFiles | None:
    return TlsFiles(args.cacert, args.cert, args.key) if args.cacert else None
