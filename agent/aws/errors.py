"""Translates botocore's errors into the agent's, classified by what the caller should do next.

- `Refused`: the request had no effect and will be rejected again. The message is one line that an operator can act on:
  the call, the resource, and the policy statement that would allow it.
- `Unavailable`: the error says nothing about the resource. This is the default for all but a definite rejection.
- A local fault (credentials, clock, certificate store) is never reported as a fault of the service.

The path of an error is `translate_error`, then `_by_code` if AWS has answered, and `_by_status` if no code matches.

After a denial, the advice refers to the *printed* policies: those that `etcd-asg-agent iam-policy` prints for the
instance role, a viewer and an operator (`permissions.py`). A *person* is a viewer or an operator who runs a command
with their own credentials.

Sources of the codes: S3 "Error Responses", EC2 "Error codes", Auto Scaling "Common errors", SSM "PutParameter".
"""

import json
import re
from collections.abc import Iterator, Mapping
from concurrent.futures import CancelledError
from contextlib import contextmanager
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from typing import Any

from boto3.exceptions import Boto3Error
from botocore import exceptions as aws
from botocore.parsers import ResponseParserError
from urllib3.exceptions import HTTPError

from agent.aws.permissions import (
    ACTIONS,
    PERMISSIONS,
    Feature,
    Holder,
    Permission,
    Resource,
    permission_for,
    permission_for_action,
)
from agent.model.aws.ebs import DeviceTaken, OverQuota, TokenSpent, VolumeBusy
from agent.model.commands import advised
from agent.model.faults import CallError, Refused, Unavailable
from agent.model.ids import InstanceId
from agent.model.known import Denial, UnknownReason
from agent.model.units import all_of
from agent.system.clock import SystemClock

# ---- AWS's error codes and messages ----------------------------------------------------------------------------------

THROTTLED = frozenset(
    {
        "BandwidthLimitExceeded",
        "EC2ThrottledException",
        "LimitExceededException",
        "PriorRequestNotComplete",
        "RequestLimitExceeded",
        "RequestThrottled",
        "RequestThrottledException",
        "SlowDown",
        "ThrottledException",
        "Throttling",
        "ThrottlingException",
        "TooManyRequestsException",
        "TooManyUpdates",
    }
)

LOCAL_FAULTS = frozenset(
    {
        "AuthFailure",
        "ExpiredToken",
        "ExpiredTokenException",
        "IncompleteSignature",
        "InvalidAccessKeyId",
        "InvalidClientTokenId",
        "InvalidToken",
        "MissingAuthenticationToken",
        "RequestExpired",
        "RequestTimeTooSkewed",
        "SignatureDoesNotMatch",
        "TokenRefreshRequired",
        "UnrecognizedClientException",
    }
)
"""Codes for bad credentials or a wrong clock. They stop once IMDS issues new credentials or the clock is set."""

MOST_SKEW_MINUTES = 5
"""AWS refuses a signature whose time is this far from its own. S3 allows 15 minutes."""

DENIED = frozenset(
    {
        "403",  # a response to HEAD has no body, and so no error code
        "AccessDenied",
        "AccessDeniedException",
        "AccountProblem",
        "AllAccessDisabled",
        "AuthorizationError",  # of SNS
        "Forbidden",
        "OptInRequired",
        "UnauthorizedOperation",
    }
)

WRONG_REGION = frozenset({"AuthorizationHeaderMalformed", "IllegalLocationConstraintException", "PermanentRedirect"})

DENIED_FOR = re.compile(r"not authorized to perform: ((?:s3|kms):\w+)(?:.*?(arn:aws[\w-]*:(?:s3|kms):[^\s,\"]+))?")
"""Finds the denied action and, if the message has it, the resource's ARN.

S3's "Access denied message examples" give the form: `User: … is not authorized to perform: ACTION on resource: …`.
"""

DENIED_BY = re.compile(r"explicit deny(?: in an? ([\w -]{1,40}? (?:policy|boundary)))?")
"""Finds an explicit Deny, and the kind of policy that has it. Adding a statement to the role does not help then."""

NOT_ALLOWED_BY = re.compile(r"because no (?!identity-based)([\w -]{1,40}? (?:policy|boundary)) allows")
"""Finds another kind of policy than the role's own that lacks an Allow. Adding to the role does not help either."""

LACKS_AN_ALLOW = "because no identity-based policy allows"
"""The only reason with which an Allow in the caller's own policy is known to help."""

ABOUT_KMS = re.compile(r"kms:(?:Decrypt|Encrypt|Generate)|Service: (?:AWS)?KMS|The ciphertext refers to", re.IGNORECASE)
"""Finds a message of KMS, which SSM passes on under one of its own codes."""

EXPECTED_OWNER = "ExpectedBucketOwner"
"""The parameter with which a request to S3 names the account that must own the bucket.

The session also copies it into the error of such a request, for `_about_the_owner`.
"""

ABSENT = frozenset(
    {
        "InvalidAMIID.NotFound",
        "InvalidAMIID.Unavailable",
        "InvalidLaunchTemplateId.NotFound",
        "InvalidLaunchTemplateId.VersionNotFound",
        "InvalidLaunchTemplateName.NotFoundException",
        "NoSuchKey",
        "NoSuchLifecycleConfiguration",
        "NoSuchPublicAccessBlockConfiguration",
        "NoSuchTagSet",
        "NoSuchVersion",
        "ParameterNotFound",
        "ReplicationConfigurationNotFoundError",
        "ServerSideEncryptionConfigurationNotFoundError",
    }
)
"""The codes for "does not exist". A 404 with any other code may come from a server that is not AWS."""
ABSENT_FOR = frozenset({("AbortMultipartUpload", "NoSuchUpload"), ("GetTopicAttributes", "NotFound")})
"""Further codes, each with the only operation for which it means that."""

VOLUME_CALLS = ("CreateVolume", "AttachVolume", "DetachVolume", "DeleteVolume")
"""The operations whose errors `_about_a_volume` classifies, among others by the next two sets of codes."""
VOLUME_BUSY = frozenset({"VolumeInUse", "IncorrectState", "InvalidVolume.NotFound", "InvalidAttachment.NotFound"})
OVER_QUOTA = frozenset({"VolumeLimitExceeded", "MaxIOPSLimitExceeded", "AttachmentLimitExceeded"})

BOOT_CALLS = ("StartInstances", "RebootInstances")
CANNOT_BOOT_NOW = re.compile(r"Insufficient\w*Capacity|Unavailable")
"""The codes with which EC2 refuses one of `BOOT_CALLS`, although their status of 500 or 503 leaves that open."""
NEVER_SENT = (aws.EndpointConnectionError, aws.ConnectTimeoutError, aws.NoCredentialsError)
"""The errors that botocore raises before it has sent a request."""


# ---- the errors ------------------------------------------------------------------------------------------------------


class BadCredentials(aws.BotoCoreError):
    """A provider gave no usable credentials. Raised within botocore, and translated like its own errors."""

    fmt = "{name} have expired or cannot be read ({cause:.180}): renew them"


class NotFound(Refused):
    """AWS confirmed that the resource does not exist, such as an object, a configuration, an image or a topic."""


class AlreadyExists(Refused):
    """A condition of S3 failed (412), or the SSM parameter already exists. For `If-None-Match: *`, the object exists.

    This agent may have written it, in an attempt whose response was lost.
    """


class OutOfRange(Refused):
    """The S3 object ends before the requested range."""


class InArchive(Refused):
    """S3 has moved the object to an archive storage class."""


class NotSupported(Refused):
    """The service does not implement this feature (501)."""


class KeyRefused(Refused):
    """A call to SSM has failed because the KMS key that encrypts the parameter could not be used."""


class NoSuchInstances(Refused):
    """EC2 rejected the whole call because it does not know the instances in `ids`."""

    def __init__(self, detail: str, ids: frozenset[InstanceId]) -> None:
        super().__init__(detail)
        self.ids = ids


# ---- the translation -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ApiCall:
    """An AWS request as error messages describe it."""

    service: str
    operation: str
    resource: str = "*"
    """What the request is about, in words for a message."""
    arn: str = "*"
    """The resource for the IAM statement that would allow the request."""
    key: str = ""
    """For an object of the cluster, its S3 key relative to the cluster's root. It selects the policy's statement."""
    is_foreign: bool = False
    """Whether the resource is not the cluster's, such as a file to import. The printed policy does not cover it."""
    by_a_person: bool = False
    """Whether the credentials are a viewer's or an operator's, and not the instance role's."""

    @property
    def need(self) -> Permission | None:
        """The statement of the role's policy that allows the request. None if agents should never make it."""
        return permission_for(f"{self.service}:{self.operation}", self.key)

    @property
    def least_person(self) -> Holder | None:
        """The first of viewer and operator whose printed policy allows the request. None: neither policy does."""
        people = () if self.is_foreign else (Holder.VIEWER, Holder.OPERATOR)
        return next(
            (holder for holder in people if permission_for(f"{self.service}:{self.operation}", self.key, holder)), None
        )

    @property
    def action(self) -> str:
        """The IAM action, whose name may differ from the operation's."""
        name = f"{self.service}:{self.operation}"
        return ACTIONS.get(name, name)

    def __str__(self) -> str:
        return f"{self.action} on {self.resource}"


@contextmanager
def translating_errors(request: ApiCall) -> Iterator[None]:
    """Raise errors of botocore, boto3 and the transfer manager as `CallError`. Other errors pass unchanged."""
    try:
        yield
    except (aws.BotoCoreError, aws.ClientError, Boto3Error, CancelledError, HTTPError, ResponseParserError) as error:
        raise translate_error(error, request) from error


def translate_error(error: Exception, request: ApiCall) -> CallError:
    """Return the agent's error for an error of botocore."""
    if isinstance(error, aws.ClientError):
        translated = _by_code(error, request)
    else:
        why = next((why for kind, why in _REASONS_BY_TYPE if isinstance(error, kind)), UnknownReason.FAILED)
        translated = Unavailable(why, f"{request}: {_explained(error)}")

    # After `Unavailable`, no agent repeats a reboot, and a start only after a minute.
    if request.operation in BOOT_CALLS and isinstance(translated, Unavailable) and _has_booted_nothing(error):
        return Refused(translated.unknown.detail, translated.unknown.why)
    return translated


def _has_booted_nothing(error: Exception) -> bool:
    """Return whether this error of one of `BOOT_CALLS` shows that the call has had no effect."""
    if not isinstance(error, aws.ClientError):
        return isinstance(error, NEVER_SENT)
    code, status = _code_of(error)
    return code in THROTTLED or status == 429 or code in LOCAL_FAULTS or CANNOT_BOOT_NOW.fullmatch(code) is not None


def _explained(error: Exception) -> str:
    """Return the error's text, with the remedy where botocore gives none or a misleading one."""
    if isinstance(error, aws.NoCredentialsError):
        return f"{error}: log in to AWS or pass --profile; on an instance, check its role and IMDS"
    if isinstance(error, BadCredentials) and isinstance(error.__cause__, aws.MissingDependencyException):
        return (
            "credentials from `aws login` need this program's extra `login`: see `etcd-asg-agent runbook own-machine`"
        )

    # A provider of credentials makes requests too. If it meets a bad certificate, renewing them would not help.
    cause = error.__cause__ if isinstance(error, BadCredentials) else error
    # botocore's text for a proxy leaves out why the connection failed.
    text = f"{cause}: {cause.kwargs.get('error')}" if isinstance(cause, aws.ProxyConnectionError) else str(cause)
    if "CERTIFICATE_VERIFY_FAILED" in text:
        fix = "add that to the system's store, or to the file that AWS_CA_BUNDLE names"
        return f"{_one_line(text)}: the certificate is not trusted; if it is from your company's CA, {fix}"
    return _one_line(error)


def translate_key_error(error: Mapping[str, str], request: ApiCall) -> CallError:
    """Return the agent's error for one key of DeleteObjects. S3 reports it within a successful response."""
    response: Any = {"Error": error}
    return _by_code(aws.ClientError(response, request.operation), request)


# The first match counts, so a subclass comes before its base class.
_REASONS_BY_TYPE: tuple[tuple[type[Exception], UnknownReason], ...] = (
    (aws.ConnectTimeoutError, UnknownReason.TIMEOUT),
    (aws.ReadTimeoutError, UnknownReason.TIMEOUT),
    (aws.SSLError, UnknownReason.OURS),
    (aws.EndpointConnectionError, UnknownReason.UNREACHABLE),
    (aws.ConnectionClosedError, UnknownReason.UNREACHABLE),
    (aws.ProxyConnectionError, UnknownReason.UNREACHABLE),
    (aws.IncompleteReadError, UnknownReason.UNREACHABLE),
    (aws.ResponseStreamingError, UnknownReason.UNREACHABLE),
    (aws.ConnectionError, UnknownReason.UNREACHABLE),
    (aws.HTTPClientError, UnknownReason.UNREACHABLE),
    (BadCredentials, UnknownReason.OURS),
    (aws.NoCredentialsError, UnknownReason.OURS),
    (aws.PartialCredentialsError, UnknownReason.OURS),
    (aws.CredentialRetrievalError, UnknownReason.OURS),
    (aws.MetadataRetrievalError, UnknownReason.OURS),
    (aws.NoRegionError, UnknownReason.OURS),
    (aws.ParamValidationError, UnknownReason.OURS),
    (HTTPError, UnknownReason.UNREACHABLE),  # botocore translates only some errors of a streamed body
    (ResponseParserError, UnknownReason.MALFORMED),
    (aws.FlexibleChecksumError, UnknownReason.MALFORMED),
    (aws.ChecksumError, UnknownReason.MALFORMED),
    # `Aws.call` also passes these two, which botocore raises while it parses a response.
    (ValueError, UnknownReason.MALFORMED),  # an invalid date or number in the response
    (KeyError, UnknownReason.MALFORMED),  # botocore got a web page instead of an Auto Scaling or ELB response
)


def _by_code(error: aws.ClientError, request: ApiCall) -> CallError:
    """Classify an error response, first by its code and then by its HTTP status."""
    code, status = _code_of(error)
    message = f"{request}: {code} {_one_line(error.response.get('Error', {}).get('Message') or '')}".rstrip()

    # Throttling and a local fault say nothing about the resource, so the caller may try again.
    if code in THROTTLED or status == 429:
        return Unavailable(UnknownReason.THROTTLED, message)
    if code in LOCAL_FAULTS:
        credentials = "your credentials, which may have expired," if request.by_a_person else "the instance role"
        hint = _wrong_clock(error) or f"check {credentials} and this machine's clock"
        return Unavailable(UnknownReason.OURS, f"{message} ({hint})")

    # A denial gets advice. Test for the CA's KMS key first: SSM may report a fault of that key with a code of `DENIED`,
    # and the usual advice would then be about SSM instead of the key.
    if request.service == "ssm" and status < 500 and (code == "InvalidKeyId" or ABOUT_KMS.search(str(error))):
        return _about_the_ca_key(error, request)
    if code in DENIED:
        remedy, denial = _remedy(error, request)
        advice = _about_the_owner(error, request) + remedy
        return Refused(f"{request} was denied: {advice} ({_code_and_message(error)})", denial=denial)

    if request.operation in VOLUME_CALLS:
        return _about_a_volume(error, message)

    return _by_other_code(error, request, message)


def _wrong_clock(error: aws.ClientError) -> str:
    """Return how far the local clock is from the response's Date header, or "" if that does not explain a refusal."""
    try:
        date = parsedate_to_datetime(error.response.get("ResponseMetadata", {}).get("HTTPHeaders", {}).get("date", ""))
        minutes = round((SystemClock().wall() - date).total_seconds() / 60)
    except TypeError, ValueError:
        return ""
    side = "ahead of" if minutes > 0 else "behind"
    return (
        f"this machine's clock is {abs(minutes)} min {side} AWS's: set it" if abs(minutes) >= MOST_SKEW_MINUTES else ""
    )


def _about_a_volume(error: aws.ClientError, message: str) -> CallError:
    """Classify an error of `VOLUME_CALLS`.

    `IncorrectState` and `InvalidParameterValue` each have several meanings, which only the message tells apart.
    """
    code, status = _code_of(error)
    text = (error.response.get("Error", {}).get("Message") or "").lower()
    about_the_instance = code == "IncorrectState" and text.startswith("instance")
    if about_the_instance or code == "IncorrectInstanceState" or code.startswith("InvalidInstanceID"):
        # This is worth another try: an instance boots, and asks for its volume, before EC2 shows it as running.
        return Unavailable(UnknownReason.FAILED, message)
    if code in VOLUME_BUSY:
        return VolumeBusy(message)
    if code == "InvalidDevice.InUse" or (code == "InvalidParameterValue" and "already in use" in text):
        return DeviceTaken(message)
    if code == "IdempotentParameterMismatch":
        return TokenSpent(message)

    return OverQuota(message) if code in OVER_QUOTA else _by_status(status, message)


def _by_other_code(error: aws.ClientError, request: ApiCall, message: str) -> CallError:
    """Translate the error codes that need advice or a class of their own. The HTTP status decides the rest."""
    code, status = _code_of(error)
    if code == "InvalidObjectState":
        hint = "S3 has archived it; `aws s3api restore-object` makes it readable again"
        return InArchive(f"{message}: {hint}", UnknownReason.OURS)
    if code.startswith("KMS."):
        return Refused(
            f"{message}: S3 cannot use this key; enable it in KMS, or cancel its deletion", UnknownReason.OURS
        )
    if code == "NoSuchBucket":
        return Refused(f"{request} was refused: there is no such bucket; check storage.bucket", UnknownReason.OURS)
    if code == "NoSuchHostedZone":
        return Refused(f"{message}: check dns.zone_id", UnknownReason.OURS)
    if code in WRONG_REGION:
        return Refused(
            f"{message}: the bucket is in another region; check storage.bucket and AWS_REGION", UnknownReason.OURS
        )
    if code == "ParameterAlreadyExists":
        return AlreadyExists(message)
    if code.startswith("InvalidInstanceID"):
        named = re.findall(r"\bi-[0-9a-f]+", error.response.get("Error", {}).get("Message") or "")
        return NoSuchInstances(message, frozenset(map(InstanceId, named)))
    if code in ABSENT or (request.operation, code) in ABSENT_FOR:
        return NotFound(message)

    return _by_status(status, message)


def _by_status(status: int, message: str) -> CallError:
    """Classify an error by its HTTP status."""
    match status:
        case 404:  # without a known error code, it may not come from AWS at all
            return Unavailable(UnknownReason.MALFORMED, f"{message}: is this AWS?")
        case 412:
            return AlreadyExists(message)
        case 416:
            return OutOfRange(message)
        case 501:
            return NotSupported(message)
        case 408 | 409:  # 409: another conditional write on this key is in progress
            return Unavailable(UnknownReason.FAILED, message)
        case _ if 400 <= status < 500:
            return Refused(message, UnknownReason.OURS)
        case _:
            return Unavailable(UnknownReason.FAILED, message)


def _code_of(error: aws.ClientError) -> tuple[str, int]:
    """Return the error's code and its HTTP status: "" and 0 if they are missing."""
    response = error.response
    code = str(response.get("Error", {}).get("Code") or "")
    return code.removeprefix("Client."), int(response.get("ResponseMetadata", {}).get("HTTPStatusCode") or 0)


def _code_and_message(error: aws.ClientError) -> str:
    return f"{_code_of(error)[0]}: {_one_line(error.response.get('Error', {}).get('Message') or 'no message')}"


# ---- advice after a denial -------------------------------------------------------------------------------------------


def _about_the_ca_key(error: aws.ClientError, request: ApiCall) -> KeyRefused:
    """Return the error for the KMS key that encrypts the CA in SSM: the caller may not use it, or it is off or gone."""
    why = UnknownReason.DENIED
    denial = None
    message = " ".join(str(error).split())

    # `InvalidKeyId` means that the key is missing or disabled. In the other cases, the caller may not use the key.
    if _code_of(error)[0] == "InvalidKeyId":
        why = UnknownReason.OURS
        fix = "check that it exists in this region; enable it, or cancel its deletion"
        if request.operation != "PutParameter":
            fix += "; if an earlier cluster left this CA, see `etcd-asg-agent runbook older-authority`"
    elif request.by_a_person:
        fix = (
            "its key policy must name you (`tls_operators` in the Terraform module), and your own policy needs "
            f"UseAuthorityKey from {advised('iam-policy', '--for', 'operator')}"
        )
    elif DENIED_FOR.search(message):  # the message names KMS's denied action, so `_remedy` can advise its statement
        fix, denial = _remedy(error, request)
    else:
        fix = (
            f"add UseAuthorityKey from {advised('iam-policy', '--set', 'tls.kms_key_id=KEY')} to the instance role, "
            "and check that the key exists and that its policy allows the role"
        )

    return KeyRefused(f"{request} cannot use the CA's KMS key: {fix} ({_code_and_message(error)})", why, denial)


def _about_the_owner(error: aws.ClientError, request: ApiCall) -> str:
    """Return a warning if the bucket may belong to another account, or else "".

    The warning ends in "Otherwise, ", and the caller appends the text of `_remedy`. The warning comes first, because
    that remedy grants more rights, which is wrong for another account's bucket.
    """
    account = error.response.get(EXPECTED_OWNER)
    message = error.response.get("Error", {}).get("Message") or ""

    # `account` is set only if the request has named the expected owner. A wrong owner then shows in one of two ways: S3
    # names no denied action at all, or it names the explicit Deny that the printed policies have for this case. Any
    # other denial has another cause.
    if not account or (DENIED_FOR.search(message) and "explicit deny in an identity-based" not in message):
        return ""

    # `recover --from-copy` expects one owner of the copy and of this site's bucket. Only the empty value fits two.
    by_flag = "add --set storage.owner=ID (without an ID if the command uses buckets of two accounts)"
    how = by_flag if request.by_a_person else "set storage.owner to its ID"
    doubt = f"the bucket may not belong to account {account} (storage.owner)"
    return f"{doubt}; if another account of yours owns it, {how}. Otherwise, "


def _remedy(error: aws.ClientError, request: ApiCall) -> tuple[str, Denial | None]:
    """Return how to fix a denial in words, and a `Denial` that says whether a statement in the instance role helps.

    The Denial is None if the role is not at fault: the caller is a person, or the role is not meant to make this call.
    """
    # Read the whole message, because the kind of policy follows the long ARNs.
    message = " ".join((error.response.get("Error", {}).get("Message") or "").split())

    # 1. The instance role has made a call that only an operator's policy allows. Never advise adding that to the role.
    if not request.by_a_person and request.need is None and request.least_person is Holder.OPERATOR:
        return "the instance role may not do this; use an operator's credentials (`iam-policy --for operator`)", None

    explicit_deny = DENIED_BY.search(message)
    not_allowed = NOT_ALLOWED_BY.search(message)
    beyond_the_role = None if request.by_a_person else Denial(role_can_help=False)
    statement, sid = _statement(error, request)

    # 2. Another kind of policy lacks an Allow, such as a permissions boundary.
    if not_allowed is not None:
        return f"the {not_allowed[1]} must allow {statement}", beyond_the_role

    # 3. The caller's own policy lacks an Allow, or AWS has given no reason. A response to HEAD never has one.
    # The cause may then be a Deny, which no Allow overrides.
    if explicit_deny is None:
        allow = _allow(request, statement)
        may_be_a_deny = LACKS_AN_ALLOW not in message
        if may_be_a_deny:
            where = "the bucket's policy or a VPC endpoint's" if request.service == "s3" else "any policy"
            allow = f"look for a Deny in {where}, because AWS gave no reason; without one, {allow}"
        return allow, None if request.by_a_person else Denial(role_can_help=True, sid=sid, may_be_a_deny=may_be_a_deny)

    # 4. A policy has an explicit Deny, which overrides every Allow.
    who = "your identity" if request.by_a_person else "the role"
    remedy = f"exempt {who} from the explicit Deny in the {explicit_deny[1] or 'policy that has it'}"
    if request.action == "ec2:CreateVolume":
        remedy += "; if that demands tags, add them to the launch template's tags for volumes instead"
    if request.action == "s3:PutObject":
        remedy += "; if that demands an encryption header, set storage.encryption or storage.kms_key_id"
    return remedy, beyond_the_role


def _allow(request: ApiCall, statement: str) -> str:
    """Return how the caller's own policy gets the Allow that it lacks."""
    if not request.by_a_person:
        return f"add {statement} to the instance role"
    if request.least_person is None:  # no printed policy allows it
        return f"add {statement} to your own policy"
    printed = advised("iam-policy", "--for", request.least_person)
    return f"your credentials need this cluster's policy, which its administrator prints with {printed}"


def _statement(error: aws.ClientError, request: ApiCall) -> tuple[str, str]:
    """Return the IAM statement that would allow the request, as text for the advice, and its `Sid`.

    The text is the statement's JSON or, for a statement with conditions, its name in the printed policy. The `Sid` is
    "" unless the text is JSON that has one.
    """
    action = request.action
    resource = request.arn
    need = request.need

    # AWS may deny another action than the requested one, such as using a KMS key, or listing the bucket for a missing
    # object. Only its message names that action.
    match = DENIED_FOR.search(_one_line(error.response.get("Error", {}).get("Message") or ""))
    if match is not None and match[1] != action:
        action = match[1]
        resource = match[2] or "*"
        need = permission_for_action(match[1], request.service)

    # Some statements are only named, and not spelled out. Without their conditions, those for volumes would allow far
    # too much, that for metrics would allow every namespace, and that for boots every instance.
    if need is not None and need.only is Feature.KEPT_VOLUMES:
        sids = [
            permission.sid
            for permission in PERMISSIONS
            if permission.only is need.only and action in permission.actions
        ]
        return f"{all_of(sids)} from {advised('iam-policy')}", ""
    if need is not None and need.on is Resource.INSTANCES:  # without its grant, a start may succeed and boot nothing
        return f"{need.sid} and GrantBootKeys from {advised('iam-policy')}", ""
    if need is not None and need.on is Resource.METRICS:
        return f"{need.sid} from {advised('iam-policy')}", ""

    # A statement for a foreign resource gets no `Sid`. It is added beside the printed statement of that `Sid`, and IAM
    # refuses a policy that has the same `Sid` twice.
    sid = {} if need is None or request.is_foreign else {"Sid": need.sid}
    statement = {**sid, "Effect": "Allow", "Action": action, "Resource": resource}
    return json.dumps(statement, separators=(",", ":")), sid.get("Sid", "")


def _one_line(text: object) -> str:
    line = " ".join(str(text).split())
    return line if len(line) <= 300 else f"{line[:300]}…"
