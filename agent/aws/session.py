"""One session with AWS for all of its services: explicit timeouts, every request counted.

Requests to S3 are repeated as `agent.aws.retries` says. For other services `agent.loop.rounds` is the retry, but for a
read
whose kept-alive connection the other side had closed. Bulk transfers keep botocore's standard retries besides, for
timeouts and broken connections: a part is idempotent, and an upload is verified afterwards. The region is always
given: nothing of botocore's may go looking for one. Endpoints and credentials are found by botocore's own rules
(`AWS_ENDPOINT_URL*`, environment, IMDS at `AWS_EC2_METADATA_SERVICE_ENDPOINT`).

Memory: botocore's description of EC2 takes 18 MB. `service_descriptions` has one of our own that takes 0.2 MB, in
botocore's format, with only the operations and fields that are read; botocore's loader finds it first.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Mapping
from copy import copy
from datetime import timedelta
from functools import partial
from pathlib import Path
from threading import Lock
from time import perf_counter
from typing import Any

import boto3
import botocore.session
from botocore.config import Config
from botocore.exceptions import (
    BotoCoreError,
    ClientError,
    ConnectionClosedError,
    NoCredentialsError,
)
from botocore.loaders import Loader
from botocore.parsers import ResponseParserError
from tenacity import Retrying, retry_if_exception_type, stop_after_attempt
from urllib3.exceptions import HTTPError

from agent.aws.errors import AlreadyThere, Asked, NotFound, trouble
from agent.aws.retries import Retries, is_transient
from agent.model.faults import Trouble
from agent.model.limits import DOCUMENT
from agent.system import bounded

OnCall = Callable[[str, str, str, float], None]
"""Called after every request with its service, operation, result and seconds.

The result is `ok`, `not-found`, `exists` or an `UnknownReason`.
"""

DESCRIPTIONS = Path(__file__).with_name("service_descriptions")

API_VERSIONS = {"ec2": "2016-11-15"}
"""Of the services that `DESCRIPTIONS` describes. A newer version that botocore may bring is not taken instead."""

METHODS = {
    "AbortMultipartUpload": "abort_multipart_upload",
    "ChangeResourceRecordSets": "change_resource_record_sets",
    "CompleteLifecycleAction": "complete_lifecycle_action",
    "DeleteObject": "delete_object",
    "DeregisterTargets": "deregister_targets",
    "DescribeAccountSettings": "describe_account_settings",
    "DescribeApplicationStatus": "describe_application_status",
    "DescribeApplicationStatusCheckAssociations": "describe_application_status_check_associations",
    "DescribeApplicationStatusChecks": "describe_application_status_checks",
    "DescribeAutoScalingGroups": "describe_auto_scaling_groups",
    "DescribeInstanceRefreshes": "describe_instance_refreshes",
    "DescribeInstances": "describe_instances",
    "DescribeLifecycleHooks": "describe_lifecycle_hooks",
    "DescribeScalingActivities": "describe_scaling_activities",
    "DescribeTargetHealth": "describe_target_health",
    "DescribeVolumes": "describe_volumes",
    "DescribeWarmPool": "describe_warm_pool",
    "GetBucketLifecycleConfiguration": "get_bucket_lifecycle_configuration",
    "GetObject": "get_object",
    "GetParametersByPath": "get_parameters_by_path",
    "HeadObject": "head_object",
    "ListMultipartUploads": "list_multipart_uploads",
    "ListObjectsV2": "list_objects_v2",
    "ListResourceRecordSets": "list_resource_record_sets",
    "PutObject": "put_object",
    "PutParameter": "put_parameter",
    "RecordLifecycleActionHeartbeat": "record_lifecycle_action_heartbeat",
    "RegisterTargets": "register_targets",
    "SetInstanceHealth": "set_instance_health",
    "SetInstanceProtection": "set_instance_protection",
}
"""Every AWS operation that `call` knows, and boto3's name of it."""

DIAGNOSTICS = {
    "GetBucketEncryption": "get_bucket_encryption",
    "GetBucketVersioning": "get_bucket_versioning",
    "GetPublicAccessBlock": "get_public_access_block",
}
"""What the doctor asks besides. No instance role has to allow it: an administrator's may."""

BULK = (
    "CreateMultipartUpload",
    "UploadPart",
    "CompleteMultipartUpload",
    "AbortMultipartUpload",
    "PutObject",
    "GetObject",
)
"""What is called through `bulk_s3`. With METHODS this is all that the instance role must allow."""

WRITES = ("Put", "Change", "Complete", "Record", "Set", "Register", "Deregister")
"""How the operations begin whose lost answer is not asked for again."""

BEGAN = "etcd_asg_agent_began"


ONCE_MORE = Retrying(retry=retry_if_exception_type(ConnectionClosedError), stop=stop_after_attempt(2), reraise=True)
"""Reads only: most often a kept-alive connection that had grown old."""


class _Descriptions(Loader):
    """botocore's, which reads the folders of all its 400 services before it takes a file out of one of them."""

    def list_available_services(self, type_name: str) -> list[str]:  # noqa: ARG002 - each of ours has all types
        return os.listdir(self.BUILTIN_DATA_PATH)  # noqa: PTH208 - names are what is wanted


class Aws:
    """Makes clients as they are needed, and calls. May be used from several threads.

    `s3_encryption` is sent as `x-amz-server-side-encryption` with every upload; empty: only with a KMS key.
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
    ) -> None:
        assert region, "a region is always given"
        core = botocore.session.Session()
        core.set_config_variable("metadata_service_timeout", 2)
        core.set_config_variable("metadata_service_num_attempts", 1)  # without credentials each call asks anew
        operators = filter(None, (core.get_config_variable("data_path") or "").split(os.pathsep))
        core.register_component("data_loader", _Descriptions([str(DESCRIPTIONS), *map(os.path.expanduser, operators)]))
        for upload in ("PutObject", "CreateMultipartUpload") if s3_encryption else ():
            core.register(f"before-parameter-build.s3.{upload}", partial(_encrypt, s3_encryption))
        self._s3_retries = s3_retries
        self._session = boto3.Session(botocore_session=core, region_name=region)
        self._config = Config(
            region_name=region,
            connect_timeout=connect_timeout.total_seconds(),
            read_timeout=read_timeout.total_seconds(),
            retries={"mode": "standard", "total_max_attempts": 1},
            user_agent_extra="etcd-asg-agent",
        )
        self._on_call = on_call
        self._clients: dict[str, Any] = {}
        self._making = Lock()

    def call(self, asked: Asked, **parameters: Any) -> Mapping[str, Any]:
        """The answer, with `Body` read to its end where there is one. Raises `Trouble`, never botocore's errors."""
        if asked.service == "s3" and self._s3_retries is not None:
            return self._s3_retries.call(partial(self._attempt, asked, parameters))
        return self._attempt(asked, parameters)

    def _attempt(self, asked: Asked, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
        started, result = perf_counter(), "ok"
        try:
            return self._answer(asked, parameters)
        except (BotoCoreError, ClientError, HTTPError, ResponseParserError, ValueError, KeyError) as error:
            found = trouble(error, asked)
            result = _result(found)
            raise found from error
        finally:
            self._on_call(asked.service, asked.operation, result, perf_counter() - started)

    def counted_by(self, on_call: OnCall) -> Aws:
        """The same clients, whose calls another listener hears of."""
        other = copy(self)
        other._on_call = on_call  # noqa: SLF001 - another of us
        return other

    def bulk_s3(self, at_once: int, silence: timedelta) -> Any:
        """A client of S3 of its own for long transfers, to be used from up to `at_once` threads.

        There is no limit to how long one takes, only to how long the other side may be silent. Every request is
        counted, the retried ones too; botocore's errors are the caller's to translate (`aws_errors.translated`).
        """
        bulk = Config(
            connect_timeout=silence.total_seconds(),  # urllib3 allows as much for each 16 KiB that it sends
            read_timeout=silence.total_seconds(),
            retries={"mode": "standard", "total_max_attempts": 3},
            max_pool_connections=at_once,
            response_checksum_validation="when_required",  # whoever reads a snapshot compares digests of his own
        )
        with self._making:
            client = self._new_client("s3", self._config.merge(bulk))
        client.meta.events.register("request-created.s3", _begin)
        client.meta.events.register("response-received.s3", self._count)
        if self._s3_retries is not None:
            client.meta.events.register_first("needs-retry.s3", partial(_pause_in_a_transfer, self._s3_retries))
        return client

    def _count(
        self,
        event_name: str,
        context: Mapping[str, Any],
        parsed_response: Any,
        exception: Exception | None,
        **_: object,
    ) -> None:
        """One request of the bulk client came to its end, by botocore's own event."""
        operation, error = event_name.rpartition(".")[2], exception
        if error is None and parsed_response["ResponseMetadata"]["HTTPStatusCode"] >= 300:
            error = ClientError(parsed_response, operation)
        result = "ok" if error is None else _result(trouble(error, Asked("s3", operation)))
        self._on_call("s3", operation, result, perf_counter() - context.get(BEGAN, perf_counter()))

    def _answer(self, asked: Asked, parameters: Mapping[str, Any]) -> Mapping[str, Any]:
        method = getattr(self._client(asked.service), (METHODS | DIAGNOSTICS)[asked.operation])
        if asked.operation.startswith(WRITES):
            return _with_body(method(**parameters))
        return ONCE_MORE.copy()(lambda: _with_body(method(**parameters)))

    def _client(self, service: str) -> Any:
        with self._making:  # making clients is not safe in several threads; using them is
            if service not in self._clients:
                self._clients[service] = self._new_client(service, self._config)
            return self._clients[service]

    def _new_client(self, service: str, config: Config) -> Any:
        if self._session.get_credentials() is None:
            raise NoCredentialsError  # a client looks for them once, when it is made: this one would never have any
        make: Any = self._session.client
        return make(service, api_version=API_VERSIONS.get(service), config=config)


def _encrypt(how: str, params: dict[str, Any], **_: object) -> None:
    params["ServerSideEncryption"] = how


def _pause_in_a_transfer(retries: Retries, response: Any, attempts: int, operation: Any, **_: object) -> float | None:
    """Seconds until botocore sends this request again. None leaves the decision to its standard rules."""
    if response is None:
        return None
    http, parsed = response
    if http.status_code >= 300:
        found = trouble(ClientError(parsed, operation.name), Asked("s3", operation.name))
        if is_transient(found):
            return retries.pause_in_a_transfer(attempts)
    retries.answered()
    return None


def _begin(request: Any, **_: object) -> None:
    request.context[BEGAN] = perf_counter()


def _with_body(answer: dict[str, Any]) -> dict[str, Any]:
    """A body is read to one byte over the limit at most: `documents.load` then refuses it for its size."""
    body = answer.get("Body")
    return answer if body is None else {**answer, "Body": bounded.beginning(body, DOCUMENT)}


def _result(found: Trouble) -> str:
    """A bounded label: a 404 or a 412 is an answer, not a failure."""
    if isinstance(found, NotFound):
        return "not-found"
    if isinstance(found, AlreadyThere):
        return "exists"
    unknown = getattr(found, "unknown", None)
    return str(unknown.why) if unknown is not None else "refused"
