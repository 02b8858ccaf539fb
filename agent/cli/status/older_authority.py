"""Reads how old a named cluster's CA is, for the problem of `agent.summary.older_authority`."""

from agent.aws.errors import KeyRefused
from agent.cli.shared.remote_cluster import Sight, read_aws
from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.faults import try_read
from agent.model.known import known_or
from agent.summary.older_authority import StoredAuthority, of_older_authority, shut_out
from agent.summary.problems.verdict import with_problem
from agent.system.pem_blocks import blocks_in
from agent.wiring.clients import Wiring
lazy from agent.tls.authorities import AuthorityStore, ForeignAuthority, InvalidAuthority
lazy from agent.tls.signing import creation_of


def with_older_authority(wiring: Wiring, sight: Sight) -> Sight:
    """Return the sight with that problem, if the cluster has it. A fact that cannot be read gives no problem."""
    named = wiring.settings.named
    tls = wiring.settings.tls
    summary = sight.summary
    if named is None or summary is None or (since := named.tagged.created_at) is None:
        return sight
    if tls.mode != "ca" or tls.also or (summary.generation or 0) > FIRST_GENERATION:
        return sight

    # An agent with a certificate has published the CA's. So the usual case needs no request, and works for a viewer.
    authority = _published(named.authorities)
    if authority is not None and authority.created_at >= since:
        return sight

    state = sight.aws or read_aws(wiring, sight.agents.fleet)
    if authority is None and shut_out(state):
        authority = known_or(try_read(lambda: stored_authority(wiring.authorities)), None)
    problem = None if authority is None else of_older_authority(state, authority, named.tagged)
    return sight if problem is None else sight.showing(with_problem(summary, problem))


def _published(pem: str) -> StoredAuthority | None:
    try:
        return StoredAuthority(min(creation_of(block.pem) for block in blocks_in(pem.encode())))
    except ValueError:  # there is no certificate, or an invalid one
        return None


def stored_authority(store: AuthorityStore) -> StoredAuthority | None:
    """Return the CA in Parameter Store, or None if there is none."""
    written_at = store.written_at()
    if not written_at:
        return None

    # Another cluster's instances and backups are out of this command's sight, so a CA that may be its is never deleted.
    deletable = tuple(sorted(written_at)) if _is_known_to_be_ours(store) else ()
    return StoredAuthority(min(written_at.values()), deletable)


def _is_known_to_be_ours(store: AuthorityStore) -> bool:
    """Return whether the CA names this cluster.

    That is unknown if the CA is invalid, or its KMS key cannot be used. A cluster that serves may have such a CA: its
    key may be closed to these credentials only.
    """
    authorities = store.authorities()
    try:
        return authorities is not None and bool(store.keys(authorities.trusted))
    except ForeignAuthority, KeyRefused, InvalidAuthority:
        return False
