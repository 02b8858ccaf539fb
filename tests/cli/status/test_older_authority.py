"""Only a CA that is known to be this cluster's is offered for deletion."""

from agent.cli.status.older_authority import stored_authority
from agent.tls.authorities import AuthorityStore
from tests.kit.aws.moto_server import client
from tests.tls import parameter_store
from tests.tls.parameter_store import NOW

aws, path, store = parameter_store.aws, parameter_store.path, parameter_store.store


def test_only_a_ca_that_names_this_cluster_may_be_deleted(gateway, aws, path, store):
    name = f"{path}/000001/authority"
    assert stored_authority(store) is None
    store.create(1, "a test")
    assert stored_authority(store).parameters == (name,)
    assert stored_authority(AuthorityStore(aws, path, "", "s3://other/etcd/prod", lambda: NOW)).parameters == ()

    gateway.spoil("000001", 400, b'{"__type": "InvalidKeyId", "message": "it is pending deletion"}')
    assert stored_authority(store).parameters == ()

    gateway.clear()
    client("ssm").put_parameter(Name=name, Type="SecureString", Value="{}", Overwrite=True)
    assert stored_authority(store).parameters == ()
