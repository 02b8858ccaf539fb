"""What `recover` takes from the settings, the disk, the programs and the network of the machine that it runs on.

That machine is an instance of the fleet, or another one, such as a laptop. From another machine, a member may only
seem silent, because there is no route to it or a security group blocks it. The plans are pure, so this module reads
such facts for them.
"""

import argparse
from collections.abc import Collection, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from functools import cached_property, partial
from pathlib import Path

from agent.cli.past.point_replay import ReplayedPoint, replay_with
from agent.cli.recover.as_of import read_report_as_of
from agent.cli.recover.keeping.databases import Databases
from agent.cli.recover.plan.report import Elsewhere, RecoveryReport
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.source_checks import Access
from agent.cli.recover.plan.unmanaged import unmanaged_to_check
from agent.cli.recover.reading import known_clusters, read_recovery_report
from agent.cli.recover.replaced_cluster import with_agents, with_reach, with_rescues
from agent.cli.recover.sources import Sources
from agent.cli.recover.write_stop import WriteStopper
from agent.cli.shared import confirming, console, reachability
from agent.cli.shared.backups import Backups
from agent.cli.shared.etcd_arguments import tls_files
from agent.cli.shared.progress import progress
from agent.cli.shared.remote_cluster import is_outside
from agent.cli.shared.scratch import scratch_directory
from agent.cli.shared.settings_arguments import load_settings
from agent.etcd.client import EtcdClient
from agent.etcd.files import keyless_leases
from agent.host.scratch import translate_copy_errors
from agent.model.aws.credentials import Expiring
from agent.model.aws.fleet import Fleet
from agent.model.bucket.log_archive import Point
from agent.model.bucket.snapshot import BackupInspection, Manifest
from agent.model.faults import Refused, Unusable
from agent.model.ids import ClientUrl, InstanceId
from agent.model.known import Unknown
from agent.model.observation import OPERATOR
from agent.settings.schema import AwsOptions, Settings
from agent.summary.views import AgentAnswer
from agent.wiring.clients import Wiring
from agent.wiring.credentials import credentials_of, login
from agent.wiring.local_etcd import replay_etcd
from agent.wiring.status_client import announce_record, ask_for_view


@dataclass
class ThisMachine:
    """Builds the tools of `recover`, and reads what depends on the machine: its files, logins and routes.

    The simulation replaces most of these methods. Files that they create last until `cleanup` is closed.
    """

    args: argparse.Namespace
    clients: Wiring  # those of the live bucket and its cluster
    cleanup: ExitStack

    # ---- tools -------------------------------------------------------------------------------------------------------

    @cached_property
    def sources(self) -> Sources:
        """The opener of files, folders and members. `--cacert`, `--cert` and `--key` apply only to its etcd client."""
        clients = self.clients
        tls = tls_files(self.args)
        enter = self.cleanup.enter_context
        etcd = enter(closing(EtcdClient(tls, login=login(clients.settings)))) if tls else clients.etcd
        replay_program = replay_etcd(clients.settings)
        files = enter(ExitStack())  # a stack of its own, so that a download that does not fit can be deleted early
        known = partial(known_clusters, clients.bucket)
        return Sources(clients.data_root, replay_program, etcd, clients.store, clients.me.instance, files, known)

    def replay(self, point: Point) -> ReplayedPoint:
        """Replay the log archive up to this point, in a temporary etcd."""
        return self.cleanup.enter_context(replay_with(self.clients, point))

    def databases(self) -> Databases:
        """Return the tool that compares and merges databases to keep locks, with a new scratch folder."""
        scratch = self.cleanup.enter_context(scratch_directory(self.clients.data_root))
        return Databases(self.clients.archive_tasks(scratch), self.clients.etcd.snapshot)

    def inspect(self, backup: Manifest | str) -> BackupInspection:
        """Check a snapshot or a file in S3 for damage, and return its contents. Without room, `users` is Unknown."""
        with progress("reading the backup", 0) as on_bytes:
            inspection = self.clients.store.inspect(backup, on_bytes)
        if not isinstance(inspection.users, Unknown) or isinstance(backup, str):
            return inspection

        # TMPDIR is often on a small root volume. An instance's data disk has room for any source that it can start on.
        try:
            databases = self.databases()
            with databases.of_snapshot(backup) as database:
                return replace(databases.inspection(database), kms_key=inspection.kms_key)
        except Unusable:
            raise
        except Refused:
            return inspection

    def drop_keyless_leases(self, database: Path) -> None:
        """Drop the leases without keys from the command's own copy of a source."""
        with translate_copy_errors("the database to import"):
            keyless_leases.drop(database)

    def stopper(self, who: str) -> WriteStopper:
        """Return the procedure that stops a live cluster's writes. Its hold names the operator `who`."""
        clients = self.clients
        return WriteStopper(
            clients.bucket, clients.chunks, clients.etcd, clients.clock, clients.policy, who, console.note
        )

    def name_subject(self) -> None:
        """Print which cluster, account and region are about to change."""
        confirming.name_subject(self.clients.settings)

    # ---- logins and credentials --------------------------------------------------------------------------------------

    def access(self) -> Access:
        """Return how the agents log in at etcd, and their KMS key. The plan checks whether the source suits both."""
        # `me` is the placeholder `OPERATOR` outside EC2, with `--cluster`, or if IMDS does not answer.
        return access_of_the_agents(self.args, self.clients.settings, on_an_instance=self.clients.me is not OPERATOR)

    def checks_logins(self, url: ClientUrl) -> bool:
        """Return whether authentication may be on at this member. Raise CallError."""
        return self.clients.etcd.checks_tokens(url)

    def expiring(self) -> Sequence[Expiring]:
        """Return the operator's AWS credentials that may expire soon, and so could fail while a cluster is stopped.

        A planned move also needs the credentials of the old site, if `--old-profile` names other ones.
        """
        clients = self.clients
        old_profile = self.args.old_profile
        sessions = [self.clients.aws]
        if self.args.planned and old_profile not in ("", clients.settings.aws.profile):
            sessions.append(clients.session_elsewhere(AwsOptions(old_profile, clients.aws.region)))
        return [ending for session in sessions if (ending := session.expiring(clients.clock.sleep))]

    # ---- the network -------------------------------------------------------------------------------------------------

    def read_report(self, past: Backups | None) -> RecoveryReport:
        """Return fresh facts of the cluster to replace. With `--as-of`, `past` is the only bucket that is trusted."""
        return read_recovery_report(self.clients) if past is None else read_report_as_of(self.clients, past)

    def with_answers(self, report: RecoveryReport, exclude: Collection[InstanceId]) -> RecoveryReport:
        """Return the report with what the agents say, or with the reason why they cannot be asked.

        The agents of the instances in `exclude` are also asked whether the rescue of their data fails.
        """
        # The reach comes first: it drops the members' answers if their addresses lead to other machines from here.
        report = with_reach(report, self.why_unreachable)
        report = with_agents(report, self.ask_agent)
        return with_rescues(report, self.ask_agent, exclude)

    def ask_agent(self, address: str) -> AgentAnswer:
        """Return the view of the agent at this address, or why it gave none."""
        return ask_for_view(self.clients.settings, address, own_address=self.clients.me.private_ip)

    def announce(self, addresses: Sequence[str]) -> None:
        """Tell these agents to look for a new record, which they might otherwise read only after minutes."""
        announce_record(self.clients.settings, addresses, own_address=self.clients.me.private_ip)

    def why_unreachable(self, fleet: Fleet) -> reachability.Unreachable | None:
        """Return why this machine cannot ask the members, and where to run the command instead. None: it can."""
        if not is_outside(self.clients) or not (found := reachability.why_unreachable(self.clients, fleet)):
            return None
        return replace(found, why=f"{found.why}. {reachability.run_it_there(self.clients, 'To ask the members, run')}")

    def elsewhere(self, report: RecoveryReport, source: Source | None) -> Elsewhere | None:
        """Return what a plan must know of a machine outside the fleet, or None on one of the fleet's instances.

        That is: where to run the command instead, which unmanaged members are known to be down, and whether the
        operator accepts the loss of writes that cannot be stopped from here.
        """
        clients = self.clients
        if report.own_fleet.find(clients.me.instance) is not None:
            return None

        # Unmanaged members must be down before a new generation begins, because no record can stop them.
        # Only a refused connection (False) shows that. A timeout (None) may be caused by a security group.
        urls = filter(None, unmanaged_to_check(report, source).values())
        refusing = frozenset(url for url in urls if reachability.listens(url, clients.settings) is False)

        # `--replace-living-cluster` accepts the loss of writes that this machine cannot stop, but not together with
        # `--cluster`, which sets `settings.named`.
        accepts_loss = self.args.replace_living_cluster and clients.settings.named is None
        return Elsewhere(reachability.run_it_there(clients), refusing, accepts_loss)


def access_of_the_agents(args: argparse.Namespace, settings: Settings, *, on_an_instance: bool) -> Access:
    """Return the login and the KMS key that the agents have, which may not be those that this command runs with.

    The agents' user names come from files of their instance, so the result has `credentials` only on an instance.
    """
    # A login from `--set` may be only for this command: on an instance it overrides the agent's own, and with
    # `--from-copy` it is meant for the old site. In both cases, load the settings again without those flags.
    login_is_not_the_agents = on_an_instance or getattr(args, "from_copy", None)
    shared = [setting for setting in args.settings if not (login_is_not_the_agents and setting.startswith("auth."))]
    if shared != args.settings:  # `args.settings` are the values of `--set`
        origin = {key: value for key, value in vars(args).items() if key in ("config", "cluster", "profile", "region")}
        settings = load_settings(argparse.Namespace(**{**origin, "settings": shared}))
    # The agents log in with a password, or with the client certificate that they have in these two modes of TLS.
    logs_in = bool(settings.auth.user) or settings.tls.mode in ("ca", "files")
    return Access(logs_in, settings.storage.kms_key_id, credentials_of(settings) if on_an_instance else None)
