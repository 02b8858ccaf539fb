"""The lab's CloudWatch, in the protocol of Terraform's AWS provider 6."""

import pytest
from botocore.parsers import create_parser
from botocore.serialize import create_serializer
from urllib3 import request

from lab.aws.foundation import OPERATOR_KEY

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

CBOR = "smithy-rpc-v2-cbor"


def call_in_cbor(lab, name, **parameters):
    """Return the parsed answer. boto3 itself would choose JSON."""
    operation = lab.aws("cloudwatch").meta.service_model.operation_model(name)
    written = create_serializer(CBOR).serialize_to_request(parameters, operation)
    signature = f"AWS4-HMAC-SHA256 Credential={OPERATOR_KEY}/20260101/{lab.region}/monitoring/aws4_request, Signed"
    headers = written["headers"] | {"Authorization": signature}

    answer = request("POST", lab.endpoint + written["url_path"], body=bytes(written["body"]), headers=headers)
    assert (answer.status, answer.headers.get("smithy-protocol")) == (200, "rpc-v2-cbor")
    response = {"body": answer.data, "headers": answer.headers, "status_code": answer.status}
    return create_parser(CBOR).parse(response, operation.output_shape)


@pytest.mark.tier("push")
def test_an_alarm_is_created_and_read_in_cbor(cloud):
    """Otherwise only the slow tests of Terraform would notice a moto that answers differently."""
    alarm = {"AlarmName": "in-cbor", "MetricName": "Lag", "Namespace": "etcd", "Period": 60, "Threshold": 1.5}
    call_in_cbor(cloud, "PutMetricAlarm", **alarm, EvaluationPeriods=1, ComparisonOperator="GreaterThanThreshold")

    (described,) = call_in_cbor(cloud, "DescribeAlarms", AlarmNames=["in-cbor"])["MetricAlarms"]
    assert alarm.items() <= described.items()
