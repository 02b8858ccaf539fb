"""The entry point of the emulated AWS: parses every API call, applies injected faults, and logs the call.

- Calls to EC2, Auto Scaling, ELB and IAM run one at a time under the cloud's lock, because the lab reads their state.
  The cloud settles before the lock is released.
- S3 calls on one object run one at a time. Conditional writes must be atomic, and moto closes the file of an
  overwritten object even while it is being read.
- Calls to any other service run one at a time for that service. moto changes its dictionaries without a lock.
- A failure in moto becomes a well-formed AWS error, never an HTML page.
"""

import io
import logging
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from lab.aws.answers import aged, emptied, error_body, upload_id_of, with_upload_times, without
from lab.aws.calls import Call, CallLog, form_parameters, read_call
from lab.aws.faults import HANG_LIMIT_S, Fault, FaultInjector, FaultMatch
from lab.aws.iam.bulk_deletes import NOTHING_DELETED, take_out_denied, with_errors
from lab.aws.refusals.bucket_owner import expects_another
from lab.aws.refusals.ec2 import Reply

log = logging.getLogger(__name__)

Headers = list[tuple[str, str]]
Environ = dict[str, Any]
StartResponse = Callable[..., Any]
App = Callable[[Environ, StartResponse], Iterable[bytes]]
SERIALISED = frozenset({"ec2", "autoscaling", "elasticloadbalancing", "iam"})
MULTIPART = frozenset({"UploadPart", "CompleteMultipartUpload", "AbortMultipartUpload"})
LISTINGS_REMEMBERED = 500


@dataclass(frozen=True)
class Answer:
    """A complete HTTP response."""

    status: int
    headers: tuple[tuple[str, str], ...]
    body: bytes

    def with_body(self, body: bytes) -> Answer:
        """Return this response with another body."""
        kept = tuple(
            (name, value) for name, value in self.headers if name.lower() not in ("content-length", "x-amz-crc32")
        )
        return Answer(self.status, (*kept, ("Content-Length", str(len(body)))), body)


def xml(status: int, body: bytes) -> Answer:
    """Return an XML response."""
    return Answer(status, (("Content-Type", "text/xml"), ("Content-Length", str(len(body)))), body)


class Gateway:
    """A WSGI application that wraps moto's."""

    def __init__(
        self,
        moto: App,
        control: App,
        lock: AbstractContextManager[Any],
        settle: Callable[[], None],
        caller_of: Callable[[str], str],
        denial: Callable[[Environ, Call], str | None] = lambda _environ, _call: None,
        in_place_of_moto: Callable[[Call, dict[str, str]], Reply | None] = lambda _call, _sent: None,
    ) -> None:
        """`denial` returns the reason why a call is denied, or None.

        `in_place_of_moto` answers calls that moto lacks, or accepts although AWS refuses them. It runs under the lock.
        """
        self._moto = moto
        self._control = control
        self._lock = lock
        self._settle = settle
        self._caller_of = caller_of
        self._denial = denial
        self._in_place_of_moto = in_place_of_moto
        self.faults = FaultInjector()
        self.calls = CallLog()
        self.honours_preconditions = True
        self._locks: dict[tuple[str, str], threading.Lock] = {}
        self._state_lock = threading.Lock()
        self._last_listings: OrderedDict[str, Answer] = OrderedDict()
        self._upload_times: dict[str, datetime] = {}
        """The start time of each multipart upload, by upload ID."""

    def __call__(self, environ: Environ, start: StartResponse) -> Iterable[bytes]:
        """Serve the control API or an AWS call."""
        if str(environ["PATH_INFO"]).startswith("/lab/"):
            return self._control(environ, start)
        call = read_call(environ, self._caller_of)
        matched = self.faults.match_call(call)
        try:
            answer = self._serve(environ, call, matched)
        except NotImplementedError as error:  # a policy has an element that the lab cannot evaluate
            answer = xml(*_not_implemented(call, str(error)))

        self.calls.add(call, answer.status, matched.id if matched else "")
        start(f"{answer.status} Lab", list(answer.headers))
        return [answer.body]

    def _serve(self, environ: Environ, call: Call, matched: FaultMatch | None) -> Answer:
        if matched is None:
            return self._remember(call, self._execute(environ, call))
        fault = matched.fault
        time.sleep(fault.delay_s)
        if fault.hang or fault.status:
            return self._fail(environ, call, matched)
        if fault.stale and call.request_key in self._last_listings:
            return self._last_listings[call.request_key]
        answer = self._remember(call, self._execute(environ, call))
        return _alter_listing(answer, fault) if answer.status == 200 else answer

    def _fail(self, environ: Environ, call: Call, matched: FaultMatch) -> Answer:
        if matched.fault.after:
            self._execute(environ, call)
        else:
            _receive_body(environ)
        if matched.fault.hang:
            matched.cleared.wait(HANG_LIMIT_S)
        status = matched.fault.status or 504
        return xml(status, error_body(call.service, status, matched.fault.code))

    def _execute(self, environ: Environ, call: Call) -> Answer:
        # Before any lock: a client that is frozen in its upload would block all other calls on that object.
        _receive_body(environ)

        if expects_another(environ, call):
            return _refusal(environ, call, "Access Denied")
        if call.operation == "DeleteObjects":
            return self._delete_objects(environ, call)

        denied = self._denial(environ, call)  # first, because `_lock_for` may strip the preconditions
        if denied is not None:
            return _refusal(environ, call, denied)

        with self._lock_for(environ, call):
            reply = self._in_place_of_moto(call, form_parameters(environ)) if call.service in SERIALISED else None
            answer = xml(*reply) if reply else self._track_upload_times(call, self._call_moto(environ, call))
            if call.service in SERIALISED:
                self._try_settle()
            return answer

    def _delete_objects(self, environ: Environ, call: Call) -> Answer:
        denied, any_left = take_out_denied(environ, call, self._denial)
        with self._lock_for(environ, call):
            answer = self._call_moto(environ, call) if any_left else xml(200, NOTHING_DELETED)
        return answer.with_body(with_errors(answer.body, denied)) if denied and answer.status == 200 else answer

    def _try_settle(self) -> None:
        """Settle the cloud and only log a failure. As an error response, it would make the client retry for hours."""
        try:
            self._settle()
        except Exception:
            log.exception("the cloud cannot settle")

    def _lock_for(self, environ: Environ, call: Call) -> AbstractContextManager[Any]:
        """Return the lock that this call must hold. Strip its preconditions if the store is to ignore them."""
        if call.service in SERIALISED:
            return self._lock
        if call.service != "s3":
            return self.lock_of(call.service, "")
        if call.is_listing:
            return nullcontext()
        if not self.honours_preconditions:
            environ.pop("HTTP_IF_NONE_MATCH", None)
            environ.pop("HTTP_IF_MATCH", None)
        return self.lock_of(call.service, call.resource)

    def lock_of(self, service: str, resource: str) -> threading.Lock:
        """Return the lock that the calls on this resource hold."""
        with self._state_lock:
            return self._locks.setdefault((service, resource), threading.Lock())

    def _call_moto(self, environ: Environ, call: Call) -> Answer:
        """Pass the request to moto and return its response. An exception becomes an AWS error response."""
        started: list[tuple[str, Headers]] = []

        def start(status: str, headers: Headers, _error: object = None) -> None:
            started.append((status, headers))

        try:
            body = self._moto(environ, start)
            content = b"".join(body)
        except NotImplementedError as error:
            log.warning("%s %s: %s", call.service, call.operation, error)
            return xml(*_not_implemented(call, str(error)))
        except Exception as error:  # the caller gets a well-formed response whatever moto raises
            if call.operation in MULTIPART and isinstance(error, KeyError):
                return xml(404, error_body(call.service, 404, "NoSuchUpload"))  # it was aborted meanwhile
            log.exception("%s %s failed", call.service, call.operation)
            return xml(500, error_body(call.service, 500, "InternalError"))

        status, headers = started[-1]
        return Answer(int(status.split()[0]), tuple(headers), content)

    def _track_upload_times(self, call: Call, answer: Answer) -> Answer:
        """Record and list the real start times of uploads. Otherwise agents would abort running uploads as old."""
        if call.service != "s3" or answer.status != 200:
            return answer
        if call.operation == "CreateMultipartUpload":
            with self._state_lock:
                self._upload_times[upload_id_of(answer.body)] = datetime.now(UTC)
        if call.operation == "ListMultipartUploads":
            with self._state_lock:
                return answer.with_body(with_upload_times(answer.body, self._upload_times))
        return answer

    def _remember(self, call: Call, answer: Answer) -> Answer:
        """Keep the newest response to each listing request, for `Fault.stale`."""
        if call.is_listing and answer.status == 200:
            with self._state_lock:
                self._last_listings[call.request_key] = answer
                self._last_listings.move_to_end(call.request_key)
                while len(self._last_listings) > LISTINGS_REMEMBERED:
                    self._last_listings.popitem(last=False)
        return answer


def _refusal(environ: Environ, call: Call, why: str) -> Answer:
    """Return a 403 response. As in S3, the response to a HEAD request has no body."""
    return xml(403, b"" if environ["REQUEST_METHOD"] == "HEAD" else error_body(call.service, 403, "", why))


def _alter_listing(answer: Answer, fault: Fault) -> Answer:
    if fault.empty:
        return answer.with_body(emptied(answer.body))
    if fault.drop:
        return answer.with_body(without(answer.body, frozenset(fault.drop)))
    if fault.aged_s:
        return answer.with_body(aged(answer.body, timedelta(seconds=fault.aged_s)))
    return answer


def _not_implemented(call: Call, why: str) -> tuple[int, bytes]:
    """Translate moto's NotImplementedError. It stands for an unknown filter (400 on AWS) or for a gap in moto."""
    if "filter" in why.lower():
        return 400, error_body(call.service, 400, "InvalidParameterValue")
    return 501, error_body(call.service, 501, "NotImplemented", f"the lab cannot do this: {why}")


def _receive_body(environ: Environ) -> None:
    """Read a body that has a length into memory. Otherwise the client would see a broken pipe instead of an error."""
    if length := int(environ.get("CONTENT_LENGTH") or 0):
        with suppress(ConnectionError):  # the call is still refused as incomplete, and logged
            environ["wsgi.input"] = io.BytesIO(environ["wsgi.input"].read(length))
