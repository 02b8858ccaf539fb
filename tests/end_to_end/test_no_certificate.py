"""An instance without a certificate may be impossible to ask. `status` names the cause all the same."""

import json
import re
from dataclasses import asdict
from datetime import UTC, datetime, timedelta

import pytest

from agent.tls.signing import AUTHORITY_LIFE, new_authority
from tests.kit.lab.harness import fetch, wait_until
from tests.kit.lab.own_machine import own_machine
from tests.kit.lab.recovery import PACE, QUICK, on_machine, root
from tests.kit.lab.several_clusters import add_cluster
from tests.kit.lab.tls_files import SharedCertificates

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

NAMED = ("--cluster", "lab")
HTTPS = {"http": {"tls": True}}
AUTHORITY = "/etcd-asg-agent/lab/000001/authority"
DENIED = {"service": "ssm", "status": 400, "code": "AccessDeniedException"}


def says(status, *texts: str) -> None:
    """Wait until the first line has the first text. Each other text must be there too, or in that line's detail."""
    lines = []

    def has_them() -> bool:
        done = status()
        first, *below = (done.stdout or done.stderr).partition("\nMore: ")[0].split("\n")
        lines.append("".join([first, *(line for line in below if line.startswith("    "))]))
        return texts[0] in first and all(each in lines[-1] for each in texts)

    try:
        wait_until(has_them, 60, " and ".join(texts), every_s=2)
    except AssertionError as error:
        error.add_note("\n".join(dict.fromkeys(lines)))
        raise


def test_at_the_first_start_and_for_a_replacement(make_lab) -> None:
    lab = make_lab(instances=0, enforces_iam=True, settings={**QUICK, "tls": {"mode": "ca"}, **HTTPS}, pace=PACE)
    with own_machine(lab) as machine:
        with lab.injecting(**DENIED):
            lab.scale(3)
            says(lambda: machine.run("status", *NAMED), "have no usable certificate", "ssm:GetParametersByPath")
            viewer = machine.under("viewer", machine.run("iam-policy", "--for", "viewer", *NAMED).stdout)
            first = lab.instances()[0]
            says(lambda: viewer.run("status", *NAMED), *(each.id for each in lab.instances()))
            says(lambda: on_machine(lab, first, "status"), first.id, "ssm:GetParametersByPath")
            assert not fetch(first, "/livez", tls=False), "plain HTTP is not served"
        says(lambda: viewer.run("status", *NAMED), "Healthy: ")

        with lab.injecting(service="ssm", match="/000001", status=400, code="InvalidKeyId"):
            known = {each.id for each in lab.instances()}
            lab.terminate(first.id)
            [new] = wait_until(lambda: [each for each in lab.instances() if each.id not in known], 60, "a replacement")
            closed = (f"{new.id} has no usable certificate", "KMS key")
            says(lambda: viewer.run("status", *NAMED), "Degraded", *closed)
            says(lambda: on_machine(lab, new, "status"), *closed)
            says(lambda: on_machine(lab, next(i for i in lab.instances() if i.id != new.id), "status"), *closed)
        says(lambda: viewer.run("status", *NAMED), "Healthy: ")
        from_the_bucket = viewer.without_route().run("status", *NAMED).stdout
        assert "certificate" not in from_the_bucket.replace("clients  no certificate recorded", "")


def test_a_first_boot_explains_itself_without_a_route_and_an_old_authority_can_be_deleted(make_lab) -> None:
    lab = make_lab(instances=0, settings={**QUICK, "tls": {"mode": "ca"}}, pace=PACE)
    of_another_bucket = {each: asdict(new_authority(each, datetime.now(UTC))) for each in ("peers", "clients")}
    old = json.dumps({"cluster": "s3://destroyed/etcd/again", **of_another_bucket})
    lab.aws("ssm").put_parameter(Name="/etcd-asg-agent/again/000001/authority", Type="SecureString", Value=old)
    named = ("--cluster", "again")
    with own_machine(lab) as with_route:
        machine = with_route.without_route()
        with lab.injecting(service="ssm", hang=True):
            add_cluster(lab, "again", {}, instances=1)
            says(lambda: machine.run("status", *named), "has no usable certificate", "timed out", "ssm")
        says(lambda: machine.run("status", *named), "cannot use an older CA")
        screen = " ".join(machine.run("status", *named).stdout.split())
        assert "is the CA of s3://destroyed" in screen
        assert "delete-parameters" not in screen, "that bucket may still have backups"

        with lab.injecting(service="ssm", match="/000001", status=400, code="InvalidKeyId"):
            wait_until(lambda: "KMS key" in machine.run("history", *named).stdout, 60, "the cause in the history")
            screen = machine.run("status", *named).stdout
        assert "cannot use an older CA" in " ".join(screen.split())
        assert re.search("has no usable certificate: timed out: .*ssm", machine.run("history", *named).stdout)

        assert "delete-parameters" not in screen, "whose CA it is cannot be read"

        lab.aws("ssm").delete_parameter(Name="/etcd-asg-agent/again/000001/authority")
        says(lambda: with_route.run("status", *named), "Healthy: ")


def test_the_only_instance_meets_an_expired_an_unreachable_and_a_lost_authority(make_lab) -> None:
    lab = make_lab(instances=0, settings={**QUICK, "tls": {"mode": "ca"}, **HTTPS}, pace=PACE)
    began = datetime.now(UTC) - AUTHORITY_LIFE - timedelta(days=1)
    pairs = {each: asdict(new_authority(each, began)) for each in ("peers", "clients")}
    expired = json.dumps({"cluster": "s3://{}/{}".format(*root(lab)).rstrip("/"), **pairs})
    lab.aws("ssm").put_parameter(Name=AUTHORITY, Type="SecureString", Value=expired)
    lab.scale(1)
    with own_machine(lab) as machine:

        def both_say(*texts: str) -> None:
            says(lambda: machine.run("status", *NAMED), *texts)
            says(lambda: on_machine(lab, lab.instances()[0], "status"), *texts)

        both_say("has no usable certificate", "the certificate authority expired at")
        with lab.injecting(service="ssm", hang=True):
            both_say("has no usable certificate", "timed out", "ssm")
        lab.aws("ssm").delete_parameter(Name=AUTHORITY)
        both_say("Healthy")
        lab.aws("ssm").delete_parameter(Name=AUTHORITY)
        lab.terminate(lab.instances()[0].id)
        both_say("has no usable certificate", "there is no certificate authority")


def test_the_only_instance_lacks_its_files(make_lab, tmp_path) -> None:
    lab = make_lab(instances=0, settings={**SharedCertificates.settings(tmp_path), **HTTPS}, pace=PACE)
    lab.scale(1)
    with own_machine(lab) as machine:
        missing = ("has no usable certificate", f"{tmp_path}/ca.pem cannot be read")
        says(lambda: machine.run("status", *NAMED), *missing)
        says(lambda: on_machine(lab, lab.instances()[0], "status"), *missing)
        SharedCertificates(lab, tmp_path).make()
        says(lambda: machine.run("status", *NAMED), "Healthy")
