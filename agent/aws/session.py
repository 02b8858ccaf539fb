"""One session for all AWS services, with explicit timeouts and a callback that counts every request.

There are two ways to make a request. `Aws.call` serves all ordinary ones: it adds the retries, reads the body, and
turns botocore's errors into `Unavailable` or `Refused`. `Aws.bulk_s3` returns a plain boto3 client for snapshots.

Some features are handlers of botocore's events, such as `before-call.s3`. botocore calls a handler with keyword
arguments. Among them, `context` is a dict that passes from one event of a request to the next.

- S3 requests are retried by `agent.aws.retries`. For other services the next round is the retry, except that a read is
  repeated once if the server had closed the keep-alive connection.
- Bulk transfers also keep botocore's standard retries for timeouts and broken connections. That is safe because parts
  are idempotent and uploads are verified.
- A request whose keys AWS refuses is repeated once if their provider has new ones (`agent.aws.credentials`).
- Every request to a bucket whose owner is known carries that owner, so S3 refuses it if another account has the name.
- The region is always passed in. botocore finds endpoints and credentials by its own rules (`AWS_ENDPOINT_URL*`, the
  environment, IMDS at `AWS_EC2_METADATA_SERVICE_ENDPOINT`). `agent.aws.trust` chooses the CAs.
"""

import os
from collections.abc import Callable, Mapping
from copy import copy
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial
from threading import Lock
from time import perf_counter
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    ConnectionClosedError,
    NoCredentialsError,
)
from botocore.parsers import ResponseParserError
from botocore.utils import parse_timestamp
from tenacity import Retrying, retry_if_exception_type, stop_after_attempt
from urllib3.exceptions import HTTPError

from agent.aws.credentials import Session
from agent.aws.errors import EXPECTED_OWNER, AlreadyExists, ApiCall, NotFound, translate_error, translating_errors
from agent.aws.loader import API_VERSIONS, LeanLoader
from agent.aws.retries import Retries, is_transient
from agent.aws.s3_clock import S3Clock
from agent.model.aws.credentials import Expiring
from agent.model.faults import CallError, Unavailable
from agent.model.known import Unknown
from agent.model.limits import DOCUMENT, Limit
from agent.system import bounded_reads

OnCall = Callable[[str, str, str, float], None]
"""A callback for every request: service, operation, result (`ok`, `not-found`, `exists`, `UnknownReason`), seconds."""

METHODS = {
    "AbortMultipartUpload": "abort_multipart_upload",
    "AttachVolume": "attach_volume",
    "ChangeResourceRecordSets": "change_resource_record_sets",
    "CompleteLifecycleAction": "complete_lifecycle_action",
    "CreateTags": "create_tags",
    "CreateVolume": "create_volume",
    "DeleteObject": "delete_object",
    "DeleteObjects": "delete_objects",
    "DeleteParameter": "delete_parameter",
    "DeleteTags": "delete_tags",
    "DeregisterTargets": "deregister_targets",
    "DescribeAccountSettings": "describe_account_settings",
    "DescribeAlarmsForMetric": "describe_alarms_for_metric",
    "DescribeApplicationStatus": "describe_application_status",
    "DescribeApplicationStatusCheckAssociations": "describe_application_status_check_associations",
    "DescribeApplicationStatusChecks": "describe_application_status_checks",
    "DescribeAutoScalingGroups": "describe_auto_scaling_groups",
    "DescribeImages": "describe_images",
    "DescribeInstanceRefreshes": "describe_instance_refreshes",
    "DescribeInstances": "describe_instances",
    "DescribeKeyPairs": "describe_key_pairs",
    "DescribeLaunchTemplateVersions": "describe_launch_template_versions",
    "DescribeLifecycleHooks": "describe_lifecycle_hooks",
    "DescribeScalingActivities": "describe_scaling_activities",
    "DescribeSecurityGroups": "describe_security_groups",
    "DescribeSubnets": "describe_subnets",
    "DescribeTargetHealth": "describe_target_health",
    "DescribeVolumes": "describe_volumes",
    "DescribeWarmPool": "describe_warm_pool",
    "DetachVolume": "detach_volume",
    "GetBucketLifecycleConfiguration": "get_bucket_lifecycle_configuration",
    "GetBucketReplication": "get_bucket_replication",
    "GetObject": "get_object",
    "GetParametersByPath": "get_parameters_by_path",
    "GetTopicAttributes": "get_topic_attributes",
    "HeadObject": "head_object",
    "ListMultipartUploads": "list_multipart_uploads",
    "ListObjectsV2": "list_objects_v2",
    "ListResourceRecordSets": "list_resource_record_sets",
    "PutMetricData": "put_metric_data",
    "PutObject": "put_object",
    "PutParameter": "put_parameter",
    "RebootInstances": "reboot_instances",
    "RecordLifecycleActionHeartbeat": "record_lifecycle_action_heartbeat",
    "RegisterTargets": "register_targets",
    "SetInstanceHealth": "set_instance_health",
    "SetInstanceProtection": "set_instance_protection",
    "StartInstances": "start_instances",
}
"""The AWS operations that the agent makes through `call`, with their boto3 method names."""

DIAGNOSTICS = {
    "GetBucketEncryption": "get_bucket_encryption",
    "GetBucketVersioning": "get_bucket_versioning",
    "GetPublicAccessBlock": "get_public_access_block",
}
"""Further operations, which only `doctor` and `--as-of` use. The instance role does not need to allow them."""

OPERATORS = {
    "DeleteVolume": "delete_volume",
    "GetBucketTagging": "get_bucket_tagging",
    "GetCallerIdentity": "get_caller_identity",
    "ListObjectVersions": "list_object_versions",
    "TerminateInstanceInAutoScalingGroup": "terminate_instance_in_auto_scaling_group",
}
"""Operations that only an operator's credentials allow."""

BULK = (
    "CreateMultipartUpload",
    "UploadPart",
    "CompleteMultipartUpload",
    "AbortMultipartUpload",
    "PutObject",
    "GetObject",
)
"""The operations called through `bulk_s3`. The instance role must allow these and `METHODS`, and nothing else."""

WRITES = (
    "Put", "Change", "Complete", "Record", "Set", "Register", "Deregister", "Attach", "Detach", "DeleteVolume",
    "DeleteObject", "Terminate", "Start", "Reboot",
)  # fmt: skip
"""Prefixes of the operations that are unsafe to repeat blindly.

The first attempt may have taken effect. AWS could then refuse the second, and the caller would conclude that nothing
has changed. So `_send` does not repeat them after a closed connection. `call` does retry those of S3, but marks them
with `is_write`, so that `Retries` reports a later refusal as an unknown outcome.

The writes that are not listed do no harm if repeated: CreateVolume has a client token, and the others set or delete a
tag, delete a parameter, or abort an upload.
"""

ASSUMED_ROLES: dict[str, Any] = {}
"""The credentials of a profile's role, shared by a process's sessions, so that a command asks once for an MFA code."""

STARTED_AT = "etcd_asg_agent_began"
"""The key in botocore's `context` under which `_record_start` leaves a bulk request's start time for `_count`."""

KEPT_CONNECTIONS = 64
"""The size of the connection pool: enough for the parallel reads of chunks (`agent.bucket.chunk_store`).

Each further request at the same time would open a connection, and close it again.
"""


RETRY_CLOSED_CONNECTION = Retrying(
    retry=retry_if_exception_type(ConnectionClosedError), stop=stop_after_attempt(2), reraise=True
)
"""One retry, except for `WRITES`. The usual cause is an idle keep-alive connection that the server closed."""


class Aws:
    """Creates boto3 clients on demand and makes calls with them. Thread-safe.

    `s3_retries` repeats the requests to S3 that fail for a transient reason. With None, they are not repeated.
    `s3_encryption` is sent as `x-amz-server-side-encryption` with every upload. If it is empty, this class adds no such
    header, but a caller with a KMS key still sends its own.
    `by_a_person` says that the credentials are a person's, and not the instance role's. The message about a denied call
    then names that person's policy.
    """

    def __init__(
        self,
        region: str,
        connect_timeout: timedelta = timedelta(seconds=2),
        read_timeout: timedelta = timedelta(seconds=5),
        on_call: OnCall = lambda *_: None,
        *,
        s3_retries: Retries | None = None,
        s3_encryption: str = "",
        profile: str = "",
        by_a_person: bool = False,
    ) -> None:
        assert region, "a region is required"
        self.region = region
        self.by_a_person = by_a_person

        # Credentials. As in the AWS CLI, a profile overrides keys in the environment.
        core = Session(profile=profile or None)
        core.set_config_variable("metadata_service_timeout", 2)
        core.set_config_variable("metadata_service_num_attempts", 1)  # without credentials, each call tries again

        # Save memory and CPU time.
        extra_paths = filter(None, (core.get_config_variable("data_path") or "").split(os.pathsep))
        core.register_component("data_loader", LeanLoader(extra_paths))
        core.get_component("response_parser_factory").set_parser_defaults(timestamp_parser=_parse_time)

        # Handlers for every request to S3: encryption, the bucket's expected owner, and S3's time.
        if s3_encryption:
            for upload in ("PutObject", "CreateMultipartUpload"):
                core.register(f"before-parameter-build.s3.{upload}", partial(_encrypt, s3_encryption))

        self._owners: dict[str, str | Callable[[], str]] = {}  # by bucket
        core.register("before-parameter-build.s3", self._name_the_owner)
        core.register("after-call.s3", _note_the_owner)
        self.s3_clock = S3Clock()
        core.register("before-call.s3", self.s3_clock.sending)
        core.register("after-call.s3", self.s3_clock.answered)

        # If AWS refuses the keys, fetch new ones and repeat the request. That is not done for a person's keys, because
        # their provider may ask for an MFA code.
        if not by_a_person:
            core.register("needs-retry", core.retry_with_new_keys)  # type: ignore[arg-type]  # it returns a delay

        # The clients. botocore makes one attempt, because this class decides what is repeated.
        self._s3_retries = s3_retries
        self._session = boto3.Session(botocore_session=core, region_name=region)
        core.get_component("credential_provider").get_provider("assume-role").cache = ASSUMED_ROLES
        self._config = Config(
            region_name=region,
            connect_timeout=connect_timeout.total_seconds(),
            read_timeout=read_timeout.total_seconds(),
            retries={"mode": "standard", "total_max_attempts": 1},
            max_pool_connections=KEPT_CONNECTIONS,
            user_agent_extra="etcd-asg-agent",
            request_checksum_calculation="when_supported",  # whatever a profile says: Object Lock demands checksums
        )
        self._on_call = on_call
        self._clients: dict[str, Any] = {}
        self._clients_lock = Lock()
        self._silent: dict[str, Unknown] = {}  # by service: see `stop_calling`

    def endpoint_of(self, service: str) -> str:
        """Return the URL of the service, and build its client if need be. Raise `CallError` without credentials."""
        try:
            return str(self._client(service).meta.endpoint_url)
        except (BotoCoreError, ValueError) as error:  # botocore raises a ValueError for an invalid endpoint
            raise translate_error(error, ApiCall(service, "*")) from error

    def stop_calling(self, silent: Mapping[str, Unknown]) -> None:
        """Let each later `call` to these services fail at once, for the reason that is given with the service.

        Nothing undoes this, so it is only for a short command that has found no route to them.
        """
        self._silent.update(silent)

    def expect_owner(self, bucket: str, account: str | Callable[[], str]) -> None:
        """Let all later requests to the bucket fail unless this account owns it. "" changes nothing.

        A function is called before each such request. If it raises `Refused`, the request is not sent.
        The copies from `with_on_call` and the clients of `bulk_s3` share this setting.
        """
        if account:
            self._owners[bucket] = account

    def expected_owner(self, bucket: str) -> str:
        """Return the account that must own the bucket, or "" if any may. Raise `Refused` if that is unknown."""
        account = self._owners.get(bucket, "")
        return account if isinstance(account, str) else account()

    def _name_the_owner(self, **event: Any) -> None:
        """Add the bucket's expected owner to a request, and to its context for `_note_the_owner`."""
        if account := self.expected_owner(event["params"].get("Bucket", "")):
            event["params"][EXPECTED_OWNER] = event["context"][EXPECTED_OWNER] = account

    def call(self, request: ApiCall, limit: Limit = DOCUMENT, /, **parameters: Any) -> Mapping[str, Any]:
        """Make the request, and return its response. Raise `CallError`, never botocore's errors.

        `parameters` are those of the boto3 method. If the response has a `Body`, that is returned as bytes, of which at
        most one more than `limit` allows is read. The caller must check the size.
        """
        if (silence := self._silent.get(request.service)) is not None:
            raise Unavailable(silence.why, f"the request was not sent, because {request.service} does not answer")

        if request.service == "s3" and self._s3_retries is not None:
            is_write = request.operation.startswith(WRITES)
            return self._s3_retries.call(partial(self._attempt, request, parameters, limit), is_write=is_write)
        return self._attempt(request, parameters, limit)

    def expiring(self, sleep: Callable[[timedelta], None]) -> Expiring | None:
        """Return an Expiring if the credentials may expire soon, or None. Raise `CallError` if they have expired.

        It may `sleep` for a second, to see whether the credentials renew themselves.
        """
        with translating_errors(ApiCall("s3", "*")):  # no call of S3 is made; this only begins an error's message
            credentials: Any = self._session.get_credentials()
            return None if credentials is None else credentials.expiring(sleep)

    def _attempt(self, request: ApiCall, parameters: Mapping[str, Any], limit: Limit) -> Mapping[str, Any]:
        """Make the call, translate its error, and count it with `on_call`."""
        started = perf_counter()
        result = "ok"
        try:
            return self._send(request, parameters, limit)
        except (BotoCoreError, ClientError, HTTPError, ResponseParserError, ValueError, KeyError) as error:
            # botocore raises a ValueError for an invalid date or number, and a KeyError for a web page from a proxy.
            failure = translate_error(error, replace(request, by_a_person=self.by_a_person))
            result = _result(failure)
            raise failure from error
        finally:
            self._on_call(request.service, request.operation, result, perf_counter() - started)

    def with_on_call(self, on_call: OnCall, s3_retries: Retries | None = None) -> Aws:
        """Return a copy that shares the clients, but reports its calls to `on_call`.

        With `s3_retries`, the copy has its own budget of retries. Otherwise it shares this session's budget.
        """
        other = copy(self)
        other._on_call = on_call  # noqa: SLF001 - same class
        other._s3_retries = s3_retries or self._s3_retries  # noqa: SLF001
        return other

    def bulk_s3(self, threads: int, idle_timeout: timedelta) -> Any:
        """Return a separate S3 client for long transfers, for up to `threads` threads.

        A transfer has only an idle timeout, no overall time limit. Every request is counted, including retries. The
        caller must translate botocore's errors (`agent.aws.errors.translating_errors`).

        Two handlers decide on a retry, and botocore takes the first delay that one returns. The agent's comes first,
        and retries S3's transient errors within its budget. Where it returns none, as after a broken connection,
        botocore's standard rules apply.
        """
        bulk = Config(
            connect_timeout=idle_timeout.total_seconds(),  # urllib3 also applies it to each 16 KiB that it sends
            read_timeout=idle_timeout.total_seconds(),
            retries={"mode": "standard", "total_max_attempts": 3},
            max_pool_connections=threads,
            response_checksum_validation="when_required",  # snapshot downloads verify their own digests
        )
        with self._clients_lock:
            client = self._new_client("s3", self._config.merge(bulk))
        client.meta.events.register("request-created.s3", _record_start)
        client.meta.events.register("response-received.s3", self._count)
        if self._s3_retries is not None:
            client.meta.events.register_first("needs-retry.s3", partial(_transfer_retry_delay, self._s3_retries))
        return client

    def _count(
        self,
        event_name: str,
        context: Mapping[str, Any],
        parsed_response: Any,
        exception: Exception | None,
        **_: object,
    ) -> None:
        """Count a finished request of the bulk client. Handles botocore's `response-received` event."""
        operation = event_name.rpartition(".")[2]
        error = exception
        if error is None and parsed_response["ResponseMetadata"]["HTTPStatusCode"] >= 300:
            error = ClientError(parsed_response, operation)
        result = "ok" if error is None else _result(translate_error(error, ApiCall("s3", operation)))
        self._on_call("s3", operation, result, perf_counter() - context.get(STARTED_AT, perf_counter()))

    def _send(self, request: ApiCall, parameters: Mapping[str, Any], limit: Limit) -> Mapping[str, Any]:
        """Call the boto3 method and read the body. Repeat that once after a closed connection, except for `WRITES`."""
        method = getattr(self._client(request.service), (METHODS | DIAGNOSTICS | OPERATORS)[request.operation])
        if request.operation.startswith(WRITES):
            return _with_body(method(**parameters), limit)
        return RETRY_CLOSED_CONNECTION.copy()(lambda: _with_body(method(**parameters), limit))

    def _client(self, service: str) -> Any:
        with self._clients_lock:  # creating clients is not thread-safe; using them is
            if service not in self._clients:
                self._clients[service] = self._new_client(service, self._config)
            return self._clients[service]

    def _new_client(self, service: str, config: Config) -> Any:
        if self._session.get_credentials() is None:
            raise NoCredentialsError  # a client resolves credentials only when it is created, so it would never get any
        make: Any = self._session.client
        return make(service, api_version=API_VERSIONS.get(service), config=config)


def region_of_profile(profile: str) -> str:
    """Return the region that the AWS config file names for this profile, or for the default one. Empty if none."""
    return str(Session(profile=profile or None).get_scoped_config().get("region", ""))


def _parse_time(value: Any) -> datetime:
    """Parse a timestamp of a response, with a shortcut for the usual form, such as `2026-09-18T08:22:00.000Z`.

    botocore's own parser guesses the format, which takes two thirds of a listing's CPU time.
    """
    if isinstance(value, str) and value.endswith("Z"):
        return datetime.fromisoformat(value)
    return parse_timestamp(value)


def _encrypt(how: str, params: dict[str, Any], **_: object) -> None:
    params["ServerSideEncryption"] = how


def _note_the_owner(**event: Any) -> None:
    """Add the expected owner to an error, for its message. S3 does not say that it refused because of the owner."""
    if "Error" in event["parsed"] and EXPECTED_OWNER in event["context"]:
        event["parsed"][EXPECTED_OWNER] = event["context"][EXPECTED_OWNER]


def _transfer_retry_delay(retries: Retries, response: Any, attempts: int, operation: Any, **_: object) -> float | None:
    """Return the seconds until a bulk request is repeated, or None to leave that to botocore's standard rules.

    It handles the event `needs-retry`, which botocore sends after every attempt, also after a successful one.
    """
    if response is None:  # no response came, as after a timeout or a broken connection
        return None
    http, parsed = response
    if http.status_code >= 300:
        failure = translate_error(ClientError(parsed, operation.name), ApiCall("s3", operation.name))
        if is_transient(failure):
            return retries.transfer_retry_delay(attempts)
    retries.answered()  # a success or a refusal shows that S3 works, so refill the budget
    return None


def _record_start(request: Any, **_: object) -> None:
    request.context[STARTED_AT] = perf_counter()


def _with_body(answer: dict[str, Any], limit: Limit) -> dict[str, Any]:
    """Return the response with its body read. One byte over the limit is read, so that an oversized body shows."""
    body = answer.get("Body")
    return answer if body is None else {**answer, "Body": bounded_reads.read_up_to(body, limit)}


def _result(failure: CallError) -> str:
    """Return the metric label for an error, from a fixed set. A 404 or a 412 is a result, not a failure."""
    if isinstance(failure, NotFound):
        return "not-found"
    if isinstance(failure, AlreadyExists):
        return "exists"
    unknown = getattr(failure, "unknown", None)
    return str(unknown.why) if unknown is not None else "refused"
