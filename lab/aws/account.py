"""The account's vCPU quota and its plan, which moto does not know. The lab reports them, and enforces neither."""

import json
from collections.abc import Iterable

from lab.aws.gateway import App, Environ, StartResponse
from lab.spec import ACCOUNT, REGION

VCPU_QUOTA = "L-1216C47A"
VCPUS = 32
DEFAULT_VCPUS = 5


def _quota(value: int) -> dict[str, object]:
    return {
        "ServiceCode": "ec2",
        "QuotaCode": VCPU_QUOTA,
        "QuotaName": "Running On-Demand Standard (A, C, D, H, I, M, R, T, Z) instances",
        "QuotaArn": f"arn:aws:servicequotas:{REGION}:{ACCOUNT}:ec2/{VCPU_QUOTA}",
        "Value": value,
    }


ANSWERS: dict[str, dict[str, object]] = {
    "ServiceQuotasV20190624.GetServiceQuota": {"Quota": _quota(VCPUS)},
    "ServiceQuotasV20190624.GetAWSDefaultServiceQuota": {"Quota": _quota(DEFAULT_VCPUS)},
    "AWSFreeTierService.GetAccountPlanState": {
        "accountId": ACCOUNT,
        "accountPlanType": "PAID",
        "accountPlanStatus": "ACTIVE",
    },
}
"""By the header `X-Amz-Target`."""


def in_front_of(moto: App) -> App:
    """Return an application that answers these calls. It passes on all others, also those for another quota."""

    def serve(environ: Environ, start: StartResponse) -> Iterable[bytes]:
        answer = ANSWERS.get(environ.get("HTTP_X_AMZ_TARGET", ""))
        if answer is None or ("Quota" in answer and VCPU_QUOTA.encode() not in environ["wsgi.input"].getvalue()):
            return moto(environ, start)
        body = json.dumps(answer).encode()
        start("200 OK", [("Content-Type", "application/x-amz-json-1.1"), ("Content-Length", str(len(body)))])
        return [body]

    return serve
