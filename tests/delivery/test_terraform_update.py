"""upgrade.md's upgrade of the agent and its way back, on a cluster that the last release's own page has created.

To be cheap, the cluster has one member and no load balancer, and the packages are empty: the emulated AWS installs
none. The test instead tells the lab which agent new instances run. Other tests roll three members.
"""

import json
import re
import subprocess
from pathlib import Path

import pytest

from agent import __version__
from lab.client import Lab
from lab.spec import REGION
from tests.delivery import application, small_production
from tests.delivery.debs import empty_deb
from tests.delivery.small_production import COMMITS, IN_ITS_FOLDER, SMALL, ApplyAChange, public_subnet, running_image
from tests.delivery.user import MARKS, User
from tests.kit.checkout import ROOT
from tests.kit.etcd.versions import pinned
from tests.kit.lab.mixed_fleet import Versions
from tests.kit.manual.pages import Blocks, blocks_to_run, runs
from tests.kit.releases import CHECKOUT, LAST_RELEASE

pytestmark = MARKS

FINDS_THE_MEMBER = "etcd-asg-agent etcdctl --cluster prod member list | grep -o 'https://[^ ]*:2379'"


@runs("upgrade.md#upgrade-the-agent", "change.md#apply-a-change", "upgrade.md#go-back")
@pytest.mark.tier("release")
def test_an_update_and_its_way_back_keep_the_login_the_debian_and_the_data(blocks: Blocks, user: User) -> None:
    builds, repoints, applies, asks_the_group, status, reverts, fetches = blocks
    change = ApplyAChange(user, applies, asks_the_group, status)
    lab, infra = user.lab, user.home / "infra/etcd"
    agents = Versions(LAST_RELEASE, user.home)
    lab.change(agent_command=agents.lab["agent_command"])
    new_commit = small_production.make_a_clone_of_the_release(user)
    create_by_the_released_page(user)
    old_image, old_source = running_image(lab), source_of_the_module(infra)
    subscriptions = lab.aws("sns").list_subscriptions()["Subscriptions"]
    assert old_source.startswith(LAST_RELEASE.commit)
    assert_the_login(lab, built_by=builds_of(user)[0])

    change.wait_for_status()
    fetches_files = json.loads(user.types(f"{IN_ITS_FOLDER}terraform output -json fetch_commands"))["app"]
    application.machine(user).types(IN_ITS_FOLDER + fetches_files)
    as_the_client(user, "put /app/hello world")

    user.types(f"git checkout -qf {new_commit}")
    package = empty_deb(user.home / "ready.deb")
    ready = {"--into": f"--package {package} --into"}
    said = user.types(builds.filled(ready).script)
    assert "This folder stays on Debian 12" in said
    assert "uncommitted" not in said

    agents.set_default(CHECKOUT)
    user.types(repoints.script)
    said = change.commit_and_apply()
    assert ", 0 destroyed" in said
    assert "Check block assertion failed" not in said
    wait_for_the_refresh(change, agent=ROOT)
    assert source_of_the_module(infra) == new_commit
    new_image = running_image(lab)
    assert " on Debian 12: " in new_image["Description"]
    assert f" etcd={pinned(LAST_RELEASE.etcd_line)} " in new_image["Description"], "the line stays"
    assert f" agent={__version__} " in new_image["Description"]
    assert f" commit={new_commit[:12]} " in new_image["Description"]
    assert_the_login(lab, built_by=builds_of(user)[-1])
    assert as_the_client(user, "get /app/hello").endswith("/app/hello\nworld\n")
    assert_the_module_reads_the_description(user, new_image)

    agents.set_default(agents.released)
    added = re.findall(r"# (\S+) will be created", said)
    user.types(IN_ITS_FOLDER + reverts.filled({"COMMIT": "HEAD"}).script + fetches.script)
    said = user.types(IN_ITS_FOLDER + applies.script)
    assert re.findall(r"# (\S+) will be destroyed", said) == added
    assert f", {len(added)} destroyed" in said, "nothing is replaced"
    wait_for_the_refresh(change, agent=agents.released)
    assert (running_image(lab), source_of_the_module(infra)) == (old_image, old_source)
    assert lab.aws("sns").list_subscriptions()["Subscriptions"] == subscriptions
    assert_the_login(lab, built_by=builds_of(user)[0])
    assert as_the_client(user, "get /app/hello").endswith("/app/hello\nworld\n")


def as_the_client(user: User, words: str) -> str:
    """Run etcdctl with the files that the declared client has fetched before the upgrade."""
    files = "--cacert app/ca.crt --cert app/client.crt --key app/client.key"
    return user.types(
        f"export AWS_REGION={REGION}\n{IN_ITS_FOLDER}etcdctl --endpoints $({FINDS_THE_MEMBER}) {files} {words}"
    )


def create_by_the_released_page(user: User) -> None:
    """Create the cluster on Debian 12, which is not the default."""
    package = empty_deb(user.home / "released.deb", version=f"{LAST_RELEASE.name}-1")
    ready = f"--package {package} --var debian_version=12"
    (builds,) = blocks_to_run("production.md#2-build-the-image")
    builds = builds.filled({"subnet-0public": public_subnet(user.lab), "--into": f"{ready} --into"})
    user.types(builds.script)
    small_production.save_the_readmes_block(user, SMALL)
    user.types(f"{builds.commands[0]}\n{IN_ITS_FOLDER}terraform init\nterraform apply\n{COMMITS}")


def source_of_the_module(infra: Path) -> str:
    """Return the commit that `terraform init` has fetched."""
    return subprocess.check_output(
        ["git", "rev-parse", "HEAD"], cwd=infra / ".terraform/modules/etcd", text=True
    ).strip()


def builds_of(user: User) -> list[str]:
    """Return what was typed and printed from each call of `packer build` to the next."""
    return (user.home / "typed.log").read_text().split("+ packer build ")[1:]


def assert_the_login(lab: Lab, built_by: str) -> None:
    """Session Manager needs its agent in the running image, and the role's policy."""
    assert running_image(lab)["ImageId"] in built_by
    assert "-var=session_manager=true" in built_by.partition("\n")[0]
    iam = lab.aws("iam")
    (role,) = (each["RoleName"] for each in iam.list_roles()["Roles"] if each["RoleName"].startswith("prod-"))
    names = iam.list_role_policies(RoleName=role)["PolicyNames"]
    assert any("ssmmessages:" in str(iam.get_role_policy(RoleName=role, PolicyName=name)) for name in names)


def wait_for_the_refresh(change: ApplyAChange, agent: Path) -> None:
    change.wait_for_the_refresh()
    change.wait_for_status()
    (instance,) = change.user.lab.instances()
    assert Path((instance.folder / "imported").read_text()) == (agent / "agent").resolve()


def assert_the_module_reads_the_description(user: User, image: dict) -> None:
    """The template writes what the module reads, so this takes a real description."""
    ec2 = user.lab.aws("ec2")
    without_login = image["Description"].replace("session_manager=true", "session_manager=false")
    other = ec2.register_image(Name="without a login", Description=without_login)["ImageId"]
    said = user.types(f"{IN_ITS_FOLDER}terraform plan -no-color -refresh=false -var image_id={other}")
    assert f"{other} has no SSM Agent" in " ".join(said.split())
