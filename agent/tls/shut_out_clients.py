"""Finds the recorded clients whose certificate is from a CA that is no longer trusted.

`tls issue` records each client's certificate in the bucket. After the last step of a rotation, etcd rejects the
certificates of the older CAs, and `status` shows their clients as *shut out*.

The cluster's own CAs are numbered from `FIRST`, and a later CA has a higher number. A client's record is compared with
the oldest CA that is still trusted: by the CA's number, or by the time of issue if the record lacks that number.
An `Issuer` has both for a CA: its `number`, and `since`, before which it has issued no certificate.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress

from cryptography import x509

from agent.model.bucket.client_record import ClientRecords, Issuer, with_shut_out
from agent.model.bucket.publication import Publication
from agent.model.faults import CallError
from agent.tls.authorities import FIRST, AuthorityStore
from agent.tls.mutual_handshakes import OWN_AUTHORITY


def marked(records: ClientRecords, store: AuthorityStore, published: Callable[[], Publication | None]) -> ClientRecords:
    """Return the records with `is_shut_out` set. Raise a CallError if nothing shows which CAs are trusted.

    `store` has the CAs in Parameter Store. `published` reads the settings that the agents have published in the bucket,
    whose field `authorities` has the trusted CAs in PEM. It returns None if nothing is published.
    """
    try:
        trusted = store.issuers()
    except CallError:  # credentials that are only for viewing may not read Parameter Store
        publication = published()
        if publication is None:
            raise
        trusted = tuple(_issuers_in(publication.authorities))
    if not trusted:
        return records  # no CA of the cluster's own is known, so there is nothing to compare the records with

    # The trusted CAs are the newest ones. So a client is shut out if its certificate precedes the oldest of them.
    oldest = min(trusted, key=lambda issuer: issuer.number)
    return with_shut_out(records, _dated(oldest, published))


def _dated(issuer: Issuer, published: Callable[[], Publication | None]) -> Issuer:
    """Return the issuer, with a missing `since` taken from the CA's published certificate if possible.

    `since` normally comes from the entry in Parameter Store by which a rotation let the CA issue. A CA has no such
    entry if `tls init` created it after the earlier CA was deleted. The first CA needs no time: none precedes it.
    """
    replaces_a_lost_one = issuer.number > FIRST and issuer.since is None
    publication = published() if replaces_a_lost_one else None
    in_bundle = () if publication is None else _issuers_in(publication.authorities)
    return next((candidate for candidate in in_bundle if candidate.number == issuer.number), issuer)


def _issuers_in(bundle: str) -> Iterator[Issuer]:
    """Yield the cluster's own CAs in a PEM bundle, or none if the bundle cannot be parsed.

    `since` is the start of the CA's validity, because it cannot have issued a certificate before.
    """
    with suppress(ValueError, x509.InvalidVersion):
        for certificate in x509.load_pem_x509_certificates(bundle.encode()):
            if own := OWN_AUTHORITY.search(certificate.subject.public_bytes()):  # group 1 is the number in its name
                yield Issuer(int(own[1]), certificate.not_valid_before_utc)
