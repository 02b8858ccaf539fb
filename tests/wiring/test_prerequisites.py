"""Whether a new instance could use the CA and read the newest record, on moto."""

import pytest

from agent.aws.objects import Objects
from agent.bucket.client import S3Bucket, record_key
from agent.model.faults import Refused
from agent.model.host.certificates import Authorities
from agent.tls.authorities import ISSUES
from agent.wiring.prerequisites import authority_fault, record_fault
from tests.kit.aws.moto_server import client, s3_error
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import A, record
from tests.tls import parameter_store

aws, path, store = parameter_store.aws, parameter_store.path, parameter_store.store
FIRST = Authorities((1,), 1)


def test_a_rotation_is_no_fault_but_the_loss_of_its_new_ca_is(store, path):
    store.create(1, "ann")
    store.create(2, "ann")
    store.record_step(2, ISSUES, "ann")
    assert authority_fault(store, FIRST, by_a_person=False) == ""
    client("ssm").delete_parameter(Name=f"{path}/000002/authority")
    assert "CA 2 is gone" in authority_fault(store, Authorities((1, 2), 2), by_a_person=False)


def test_a_deleted_or_overwritten_ca_is_a_fault(store, path):
    assert "CA 1 is gone" in authority_fault(store, FIRST, by_a_person=False)
    client("ssm").put_parameter(Name=f"{path}/000001/authority", Value="x", Type="SecureString")
    assert "is not a valid CA" in authority_fault(store, FIRST, by_a_person=False)


def test_a_refused_key_is_a_fault_only_for_the_role(store, gateway):
    store.create(1, "ann")
    gateway.spoil('"WithDecryption": true', 400, b'{"__type": "InvalidKeyId"}', times=2)
    assert "cannot be decrypted" in authority_fault(store, FIRST, by_a_person=False)
    with pytest.raises(Refused):
        authority_fault(store, FIRST, by_a_person=True)


def test_a_disabled_key_of_the_bucket_is_a_fault_and_a_denial_is_unknown(aws, gateway):
    bucket = S3Bucket(Objects(aws, "acme", "etcd", "prod", ""))
    gateway.spoil("generations", 400, s3_error("KMS.DisabledException"))
    assert "enable it in KMS" in record_fault(bucket)
    gateway.spoil("generations", 403, s3_error("AccessDenied"))
    with pytest.raises(Refused):
        record_fault(bucket)


def test_a_garbled_record_is_a_fault():
    aws = SimulatedAws(record(A))
    aws.place(record_key(1), "garbage")
    assert record_key(1) in record_fault(aws.bucket)
