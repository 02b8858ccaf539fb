"""A backup of the production setup is restored without any code of ours."""

import shutil

import pytest

from tests.kit.manual.pages import runs
from tests.kit.prometheus import host_of

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600), pytest.mark.every_line]

WITHOUT_OUR_PACKAGE = """
unset PYTHONPATH
while ours=$(command -v etcd-asg-agent); do
  PATH=$(tr : '\\n' <<<"$PATH" | grep -vxF "${ours%/*}" | paste -sd :)
done
"""

READ = """
etcd --data-dir restored --listen-peer-urls http://{host}:12380 --log-level fatal \\
  --listen-client-urls http://{host}:12379 --advertise-client-urls http://{host}:12379 &
trap 'kill $!; wait' EXIT
env -i PATH="$PATH" etcdctl --endpoints {host}:12379 --dial-timeout 1m --command-timeout 1m get /app/hello
"""


@runs("way-out.md#restore-without-the-agent", "backups.md#open-a-file-with-authentication")
@pytest.mark.skipif(not all(map(shutil.which, ("zstd", "openssl"))), reason="`make tools` installs zstd and openssl")
def test_the_newest_valid_snapshot_is_restored_with_other_tools_alone(make_production, blocks):
    finds, downloads, restores, opens = blocks
    production = make_production(instances=1)
    host, s3 = host_of(production.lab), production.lab.aws("s3")
    production.type("etcdctl put /app/hello in-the-snapshot; etcd-asg-agent snapshot take")

    newer = "etcd/prod/snapshots/000001/0000000000999999999{}-20990101T000000Z"
    unfinished, bad = newer.format(1), newer.format(2)
    for key in (f"{unfinished}.db.zst", f"{bad}.bad", f"{bad}.db.zst", f"{bad}.json"):
        s3.put_object(Bucket="acme-etcd", Key=key, Body=b"damaged")

    steps = (each.script for each in (finds, downloads, restores, opens.filled({"127.0.0.1": host})))
    said = production.type("\n".join((WITHOUT_OUR_PACKAGE, *steps, READ.format(host=host))))
    assert "/app/hello\nin-the-snapshot\n" in said
