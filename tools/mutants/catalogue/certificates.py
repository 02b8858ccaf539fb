"""Certificates that the agents issue themselves."""

from tools.mutants.mutant import Mutant, always, never, replaces, returns, sets

MUTANTS = (
    Mutant(
        "all-reload-at-once",
        "All members restart at the same time to trust a new authority.",
        "test_followers_reload_in_the_order_of_their_ids_and_the_leader_last "
        "test_a_rotation_takes_two_rounds_of_restarts_one_at_a_time_and_the_leader_last",
        replaces(
            "_predecessors", "(own == leader, own)", "(False, min(own, *(each.id for each in membership.members)))"
        ),
    ),
    Mutant(
        "a-reload-beside-one-that-is-away",
        "A member restarts while another is down, and the cluster loses its quorum.",
        "test_a_rotation_pauses_while_a_member_is_down_or_the_cluster_is_held",
        never("reload_authorities", "why_needed"),
        never("reload_authorities", "since is None"),
        never("reload_authorities", "HEALTHY_FOR"),
        always("reload_authorities", "_predecessors"),
        sets("check_reload", "every_member_works", "True"),
        returns("_could_reconnect", "isinstance(s.observed.tls, LocalTls)"),
        sets("check_reload", "every_other_member_accepts_a_new_connection", "True"),
    ),
    Mutant(
        "a-reload-trusts-an-old-listing",
        "A follower restarts its etcd, and has not seen that another voter's instance is about to end.",
        "test_a_follower_reads_the_groups_before_it_reloads",
        returns("ReloadEtcd.needs_fresh_groups", "False"),
    ),
    Mutant(
        "a-reload-changes-the-version",
        "A member stops for a new bundle, and the installed etcd may not start on its data.",
        "test_a_changed_bundle_starts_no_other_version",
        returns("other_minor_installed", "''"),
    ),
    Mutant(
        "a-reload-ends-the-old-connections",
        "The peer certificates have expired, and a member restarts for a new bundle and cannot return.",
        "test_no_restart_while_the_quorum_lives_on_old_connections",
        returns("_could_reconnect", "isinstance(s.observed.tls, LocalTls)"),
        sets("check_reload", "the_certificates_are_valid", "True"),
        sets("check_reload", "every_other_member_accepts_a_new_connection", "True"),
    ),
    Mutant(
        "a-reload-is-not-checked-for-new-connections",
        "The safety check allows a restart although another member refuses a handshake.",
        "test_safety_checks_for_a_reload",
        sets("check_reload", "every_other_member_accepts_a_new_connection", "True"),
    ),
    Mutant(
        "a-cut-off-member-excuses-the-others",
        "The local etcd rejects its peers, and the safety check allows its restart although another member is down.",
        "test_rejecting_its_peers_excuses_only_the_local_member",
        replaces("check_reload", "is_local(member) & (rejects_its_agent | rejects_its_peers)", "rejects_its_peers"),
    ),
    Mutant(
        "a-misread-bundle-is-loaded",
        "A member restarts with a bundle of which etcd skips a CA, and is cut off.",
        "test_no_restart_unless_the_member_could_reconnect",
        replaces("why_restart_would_fail", "files.misread", "''"),
        sets("check_reload", "etcd_can_load_its_tls_files", "True"),
    ),
    Mutant(
        "all-load-a-changed-bundle-at-once",
        "An operator's bundle changes, and no agent waits for the members before it.",
        "test_members_restart_for_a_changed_bundle_by_their_ids_and_the_leader_last",
        always("_has_reloaded", "peer.reload_due is False"),
    ),
    Mutant(
        "ready-on-an-old-connection",
        "The certificates have expired, and `/readyz` passes because the agent is still connected.",
        "test_expired_certificates_end_readiness_but_not_the_quorum",
        replaces("why_to_avoid", "observed.tls_fault(...)", "''"),
    ),
    Mutant(
        "a-lost-authority-is-missed-too-late",
        "There is no alert when certificates are about to expire and no new ones can be issued.",
        "tests/decide/upkeep/test_certificates.py",
        never("alert_on_missing_authority", "is_nearly_expired"),
    ),
    Mutant(
        "a-lost-authority-is-forgotten",
        "The alert about a lost authority ends when the certificates expire and the cluster stops.",
        "tests/decide/upkeep/test_certificates.py",
        returns("alert_on_missing_authority_without_quorum", "None"),
    ),
    Mutant(
        "an-authority-beside-a-formed-cluster",
        "The parameter is deleted, and an agent creates an authority that no member trusts.",
        "test_a_lost_authority_is_not_made_anew_by_agents",
        always("_without_an_authority", "s.observed.head is None"),
        replaces("check_create_authority", "~exists(observed.head)", "True"),
    ),
    Mutant(
        "a-change-of-mode-replaces-a-lost-authority",
        "The parameter is deleted during a change of mode, and an agent creates an authority in its place.",
        "tests/decide/upkeep/test_certificates_mode_change.py",
        replaces("_without_an_authority", "any(...)", "False"),
        replaces("check_create_authority", "trusts_none(...)", "True"),
    ),
    Mutant(
        "a-step-to-tls-is-skipped",
        "An instance that requires TLS joins members without certificates, and the refresh goes on.",
        "tests/decide/upkeep/test_certificates_mode_change.py",
        never("_conflict_of_urls", "s.me.peer_url"),
    ),
    Mutant(
        "a-moved-member-skips-a-step",
        "A member on a kept volume starts with settings that another member cannot reach.",
        "tests/decide/upkeep/test_certificates_mode_change.py",
        replaces("alert_on_skipped_tls_step", "is_about_to_join(...)", "not s.holds_data"),
    ),
    Mutant(
        "early-certificates-are-kept",
        "Certificates from a clock that was ahead are refused until that time has come.",
        "test_certificates_from_a_clock_that_was_ahead_are_issued_anew",
        replaces("IssuedCertificates.is_not_valid_yet", "now < self.issued_at - BACKDATE", "False"),
    ),
    Mutant(
        "worn-certificates-are-kept",
        "Certificates are never renewed, so the cluster fails a week after it formed.",
        "test_certificates_are_renewed_in_time_although_parameter_store_is_out_for_a_quarter_of_it",
        never("_why_issue", "is_due_for_renewal"),
    ),
    Mutant(
        "a-new-name-waits-for-the-renewal",
        "The load balancer gets a new name, and for days its clients reject the members' certificates.",
        "tests/decide/upkeep/test_certificates.py",
        never("_why_issue", "issued.names != ..."),
    ),
    Mutant(
        "etcd-starts-without-certificates",
        "While Parameter Store is down, a new instance keeps starting an etcd that exits at once.",
        "test_without_parameter_store_a_restart_goes_well_and_a_newcomer_waits",
        replaces(
            "await_certificates", "not s.policy.issues_certificates or ... or ...", "s.policy.issues_certificates"
        ),
    ),
    Mutant(
        "a-refused-certificate-is-asked-for-in-every-round",
        "Parameter Store denies access, and the agent does nothing but retry.",
        "tests/decide/upkeep/test_certificates.py",
        never("issue_certificates", "_failed_recently"),
    ),
    Mutant(
        "an-own-authority-comes-into-a-release",
        "The members change to an authority from which those without an agent can get no certificate.",
        "test_no_instance_brings_its_own_authority_into_a_release",
        always("alert_on_refused_pair", "pair is None"),
    ),
    Mutant(
        "a-lockout-looks-like-a-lost-quorum",
        "An instance without TLS waits for a quorum that serves, and nothing names authentication.",
        "test_a_lockout_is_named_with_its_remedy",
        always("alert_on_lockout", "s.in_warm_pool"),
    ),
    Mutant(
        "an-authority-without-room-below-it-signs-its-successor",
        "`tls rotate` says that no client needs a restart, and the API server then rejects every member.",
        "test_a_restart_of_clients_is_asked_for_exactly_if_no_chain_can_be_made",
        always("can_cross_sign", "0 not in path_lengths"),
    ),
    Mutant(
        "an-unread-member-has-no-gateway-clients",
        "`auth enable` does not warn of a Patroni whose member showed no metrics, and its primary is demoted.",
        "test_a_member_that_was_not_read_may_have_any_client",
        replaces("auth.clients.lockouts", "len(known) == len(usage)", "True"),
    ),
    Mutant(
        "a-nameless-certificate-is-issued-while-a-member-presents-the-operators",
        "During a change from `files`, Patroni's certificate acts as root at a member that is behind.",
        "test_on_the_way_to_ca_a_nameless_certificate_waits_for_every_member",
        replaces("refuse_nameless", "UNKNOWN_AUTHORITY in member.shows", "False"),
    ),
    Mutant(
        "an-unread-ca-counts-as-this-clusters",
        "Status advises to delete the CA of another cluster, whose KMS key is only closed to the operator.",
        "tests/cli/status/test_older_authority.py",
        replaces("_is_known_to_be_ours", "return False", "return True"),
    ),
)
