"""Several clusters in one lab."""

import sys
import tomllib

import pytest
from botocore.exceptions import ClientError

from lab.aws.foundation import client
from lab.spec import LabSpec
from tests.kit.lab.fixtures import STAND_IN
from tests.kit.lab.harness import role_keys, running_lab
from tests.kit.lab.several_clusters import add_cluster

pytestmark = pytest.mark.lab


def test_a_further_cluster_has_its_own_instances_settings_and_role(tmp_path):
    spec = LabSpec(instances=1, agent_command=STAND_IN, etcd=sys.executable, enforces_iam=True)
    with running_lab(spec, tmp_path / "lab") as lab:
        other = add_cluster(lab, "other", {"tls": {"mode": "ca", "kms_key_id": "alias/aws/ssm"}}, instances=2)
        lab.wait_agents(3)
        assert [each.group for each in other.instances()] == ["other"] * 2
        settings = tomllib.loads((other.instance("any").folder / "config.toml").read_text())
        assert (settings["cluster"]["name"], settings["tls"]["mode"]) == ("other", "ca")

        s3 = client("s3", lab.endpoint, role_keys(other.instance("any")))
        s3.put_object(Bucket=spec.bucket, Key="etcd/other/hold.json", Body=b"")
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.put_object(Bucket=spec.bucket, Key="etcd/lab/hold.json", Body=b"")
