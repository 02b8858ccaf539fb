"""Reads this instance's disk and etcd, and what may keep that etcd from starting.

In the observation, `survey` is the inspection of etcd's files, and `obstacle` the cause of a failed start.
"""

from datetime import timedelta
from functools import partial

from agent.decide.membership.publication import STARTING, cannot_answer_yet, has_just_started
from agent.decide.polling.conditions import keeps_failing, may_be_last_voter
from agent.decide.upgrade.installed_version import changes_version, meets_v2_data
from agent.interfaces import Clients
from agent.loop.facts import Reads
from agent.loop.reads.tls import with_local_tls
from agent.model.aws.partial_listing import described
from agent.model.bucket.log_archive import Shipping
from agent.model.copying import replace
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.etcd.members import Damaged, DataInspection
from agent.model.etcd.startup import Startup
from agent.model.etcd.versions import panics_on_v2_requests
from agent.model.faults import try_read
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory import Memory
from agent.model.observation import Me, Observation
from agent.model.policy import Policy


def local_facts(clients: Clients, me: Me, memory: Memory, policy: Policy) -> Observation:
    """Read the local disk, etcd process and etcd. Only the linearizable read causes traffic to other instances."""
    work = clients.task_runner.state()  # first, so that all later reads show the effects of a task that has ended
    process = try_read(clients.host.process)
    now = clients.clock.now()
    nonce = clients.clock.nonce()
    # `now` is monotonic. `clock_step` is how far the wall clock has been set forward since the agent started.
    clock_step = timedelta(seconds=round((clients.clock.wall() - now).total_seconds()))
    disk = try_read(clients.host.disk)
    etcd_version = try_read(clients.host.etcd_version)
    installation = clients.installation

    # Ask the local etcd, if it runs. One that is stopped sees no leader.
    startup: Startup | Unknown = NOT_ASKED
    local: MemberStatus | Unknown = NOT_ASKED
    leader_seen: bool | Unknown = False
    membership: Membership | Unknown = NOT_ASKED
    if isinstance(process, EtcdRunning):
        endpoint = policy.client_url(me.private_ip)
        metrics_url = policy.metrics_url(me.private_ip)
        # A Status call to a learner that has just started would block, and with it the round. So first read the
        # learner's metrics, which show whether it can answer yet. If it cannot, the Unknown `STARTING` is its status.
        if has_just_started(disk, now, memory):
            startup = try_read(lambda: clients.etcd.startup(metrics_url))
        local = STARTING if cannot_answer_yet(startup) else try_read(lambda: clients.etcd.status(endpoint))
        leader_seen = _leader_seen(clients, disk, local, metrics_url)
        # The member list takes a linearizable read, which only a voter with a leader serves.
        if isinstance(local, MemberStatus) and not local.is_learner and local.leader is not None:
            membership = try_read(lambda: clients.etcd.membership(endpoint))

    observed = Observation(
        now=now,
        nonce=nonce,
        me=me,
        clock_step=clock_step,
        disk=disk,
        etcd_version=etcd_version,
        installation=NOT_ASKED if installation is None else try_read(partial(installation.read, etcd_version)),
        process=process,
        work=work,
        shipping=Shipping() if clients.archive is None else clients.archive.shipper.state(),
        issued=NOT_ASKED if clients.certificates is None else try_read(clients.certificates.issued),
        startup=startup,
        local=local,
        leader_seen=leader_seen,
        membership=membership,
    )
    observed = with_local_tls(clients, observed, policy)
    return _with_data_versions(clients, observed)


def _leader_seen(
    clients: Clients, disk: Disk | Unknown, local: MemberStatus | Unknown, metrics_url: str
) -> bool | Unknown:
    """Return whether the local etcd sees a leader, using its metrics port if Status failed.

    The metrics port needs no certificate, so an expired one does not look like a lost quorum.
    """
    if isinstance(local, MemberStatus):
        return local.sees_a_leader

    # A joining learner that has received nothing yet does not know that it is a learner. Its metrics go on showing a
    # leader after that leader is lost, so they must not count as a sign of a working cluster.
    identity = disk.identity if isinstance(disk, Disk) else None
    if identity is not None and identity.stage is Stage.JOINING:
        return False
    return try_read(lambda: clients.etcd.has_leader(metrics_url))


def _with_data_versions(clients: Clients, observed: Observation) -> Observation:
    """Add the versions that wrote the local data, so that a rule can check the installed etcd against them.

    They are read only while etcd is known to be stopped, because they matter only for its next start.
    """
    if isinstance(observed.process, EtcdRunning | Unknown) or isinstance(observed.disk, Unknown):
        return observed
    if observed.disk.data is not Data.PRESENT:
        return replace(observed, data_version=None)

    observed = replace(
        observed, data_version=try_read(clients.host.data_version), last_run=try_read(clients.host.last_run)
    )

    # Some changes of etcd's version fail on what the v2 API has left in the files. Only those need these reads.
    if meets_v2_data(observed):
        observed = replace(observed, v2_data=try_read(clients.host.v2_data))
    at_risk = panics_on_v2_requests(str(observed.etcd_version)) and changes_version(observed)
    return replace(observed, v2_requests=try_read(clients.host.v2_requests)) if at_risk else observed


def with_data_inspection(clients: Clients, observed: Observation, memory: Memory) -> Observation:
    """Add the inspection of etcd's files if etcd keeps exiting, or if they may hold the cluster's last raft log.

    If etcd keeps exiting, also look for the cause: on the host (`obstacle`), and in the database's pages.
    """
    if keeps_failing(observed, memory):
        inspection = try_read(clients.host.inspect_data)
        start_failure = try_read(clients.host.start_failure)
        return _with_damaged_pages(clients, replace(observed, survey=inspection, obstacle=start_failure))
    if may_be_last_voter(observed, memory):
        return replace(observed, survey=try_read(clients.host.inspect_data))
    return observed


def _with_damaged_pages(clients: Clients, observed: Observation) -> Observation:
    """Search all pages of the database for damage, if etcd has crashed without naming any.

    The search is skipped if the inspection of the files (`survey`) has failed, or has found damage already.
    """
    process = observed.process
    crashed = isinstance(process, EtcdStopped) and process.exit_code and not process.found_damage
    if not crashed or not isinstance(observed.survey, DataInspection):
        return observed
    observed = replace(observed, pages=try_read(clients.host.inspect_pages))

    # Replacing `survey` declares the data damaged. That is done only while the other members have a quorum. Without
    # one, this member's raft log may be the longest. The agent's report is made from `survey`, and must then go on
    # offering that log to the recovery.
    if isinstance(observed.pages, Damaged) and isinstance(observed.membership, Membership):
        return replace(observed, survey=observed.pages)
    return observed


def with_files(clients: Clients, observed: Observation) -> Observation:
    """Add the inspection of etcd's files, unless `with_data_inspection` has already made it in this round."""
    if not isinstance(observed.disk, Disk) or observed.disk.data is not Data.PRESENT or observed.survey != NOT_ASKED:
        return observed
    return replace(observed, survey=try_read(clients.host.inspect_data))


def with_start_checks(clients: Clients, observed: Observation, due: frozenset[Reads], memory: Memory) -> Observation:
    """Add the facts that explain why this instance has no working member.

    `obstacle` is what would keep etcd from starting here. `serving` has the members that serve according to their own
    agents, with their settings, although this agent reaches no quorum.
    """
    has_no_data = isinstance(observed.disk, Disk) and observed.disk.data is not Data.PRESENT
    awaits_first_start = isinstance(observed.process, EtcdStopped) and has_no_data

    # A missing quorum alone may be an election. It needs an explanation if there is no generation, if it has lasted
    # long enough for reports, or if this instance has no certificates with which to ask the members.
    needs_explanation = observed.head is None or Reads.REPORTS in due or observed.issued is None
    finds_no_cluster = isinstance(observed.membership, Unknown) and needs_explanation

    if (awaits_first_start or finds_no_cluster) and observed.obstacle == NOT_ASKED:
        observed = replace(observed, obstacle=try_read(clients.host.start_failure))

    # The cluster may serve with another port or TLS mode than this instance has. Its agents can still be asked.
    # Only their addresses are needed, so a partial answer of EC2 (`described`) or a remembered one will do.
    fleet = described(observed.fleet) or memory.ec2.known_fleet
    if not finds_no_cluster or fleet is None or clients.agents is None:
        return observed
    others = [instance for instance in fleet.up_with_agent if instance.id != observed.me.instance]
    return replace(observed, serving=clients.agents.serving(others))


def runs_a_voter(observed: Observation) -> bool:
    return isinstance(observed.local, MemberStatus) and not observed.local.is_learner
