"""Checks this machine and the AWS account, builds the package, etcd and the AMI, and writes its ID for Terraform.

The options, except --ssh-from, are kept in the same folder, and are the defaults of its next build.
"""

import argparse
import re
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from deploy import build_subnet, image, image_base, image_debian, image_etcd, image_key, image_options, package
from deploy.account import Room
from deploy.image_etcd import Etcd
from deploy.image_options import IMAGE_FILE, OPTIONS_FILE, Options
from deploy.programs import Aws, Failed, say, without_secrets

BUILD_TAG = "etcd-asg-agent:build"
"""On every build instance: packer/etcd.pkr.hcl."""
OPERATORS_VCPUS = 2
"""Of the operators' machine, as in the module's account.tf."""
NOT_KNOWN_YET = "the VPC's blocks"
PRIVATE = "use no public address; this machine needs a route to --subnet, and --ssh-from is by default its whole VPC"


def assignment(text: str) -> tuple[str, str]:
    if not (found := re.fullmatch(r"([\w-]+)=(.*)", text, re.DOTALL)):
        raise argparse.ArgumentTypeError("write NAME=VALUE, such as session_manager=true")
    return found[1], found[2]


def parsed_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="deploy/image", description=__doc__)
    image.add_options(parser)
    parser.add_argument("--into", type=image.path, required=True, metavar="DIR", help=f"where to write {IMAGE_FILE}")
    parser.add_argument("--subnet", help="a subnet for the build (default: in the default VPC)")
    parser.add_argument("--private", action=argparse.BooleanOptionalAction, help=PRIVATE)
    parser.add_argument(
        "--var", action="append", default=[], type=assignment, metavar="NAME=VALUE", help="for packer/etcd.pkr.hcl"
    )
    given, unknown = parser.parse_known_args()
    if unknown:  # argparse would print a mirror's login
        words = without_secrets(" ".join(unknown))
        parser.error(f"unrecognized arguments: {words}. A value with spaces needs quotes: --var etcd='--etcd X.Y'")
    if dict(given.var).get("region", given.region) != given.region:
        parser.error(f"--var region contradicts the region {given.region}: leave it out")
    return given


def may_have_a_cluster(folder: Path) -> bool:
    """A cluster whose images were built by Packer itself has no record here, but the files of some deployment tool."""
    return any(folder.glob("[!.]*"))


def options_of(given: argparse.Namespace) -> Options:
    flags = {
        "subnet": given.subnet,
        "private": given.private,
        "ssh_from": str(given.ssh_from) if given.ssh_from else None,
        "instance_type": given.instance_type,
    }
    options = image_options.chosen(given.into, flags, dict(given.var))
    if options.private and not options.subnet:
        raise Failed("Nothing was built. --private needs a subnet that this machine can reach: pass it as --subnet.")

    former = image_options.recorded_in(given.into)
    options = image_etcd.with_its_line(options, former, may_have_a_cluster=may_have_a_cluster(given.into))
    if former:
        say(f"The options, with those of {given.into / OPTIONS_FILE}: {options}")
    return options


def debian_for(given: argparse.Namespace, options: Options) -> str:
    has_earlier_image = bool(image_options.recorded_in(given.into) or image_options.image_in(given.into))
    debian = image_debian.chosen(options.variables, has_earlier_image=has_earlier_image)
    is_asked_for = image_debian.VARIABLE in dict(given.var)
    if has_earlier_image and debian == image_debian.EARLIER and not is_asked_for:
        say(image_debian.STAYS)
    return debian


def check_account(aws: Aws, options: Options, room: Room) -> None:
    """Raise Failed with all that the account lacks for these options."""
    report_builders(aws)
    require_subnet = build_subnet.require_private if options.private else build_subnet.require_public
    problems = []
    for require in (
        partial(require_subnet, aws, options.subnet, room),
        partial(image_key.require_shareable, aws, options.variables),
        partial(image_base.require_usable, aws, options.variables, room.architecture),
    ):
        try:
            require()
        except Failed as error:
            problems.append(str(error))
    if problems:
        raise Failed("\n- ".join(problems))


def checked_for(aws: Aws, options: Options, debian: str, ready_package: Path | None) -> image.Checked:
    ssh_from = options.ssh_from or options.variables.get("ssh_from")  # that variable overrides what is checked here
    from_its_vpc = options.private and not ssh_from
    checked = image.check(
        aws,
        options.instance_type or image.INSTANCE_TYPE,
        NOT_KNOWN_YET if from_its_vpc else ssh_from,
        debian,
        Etcd.of(options).line_to_build,
        also=partial(check_account, aws, options),
        ready_package=ready_package,
        further_vcpus=OPERATORS_VCPUS,
    )
    if not from_its_vpc:
        return checked
    blocks = build_subnet.blocks_of_its_vpc(aws, options.subnet)
    say(
        f"SSH is open to {', '.join(blocks)}. From outside that VPC, pass this machine's private address as --ssh-from."
    )
    return replace(checked, ssh_from=blocks)


def report_builders(aws: Aws) -> None:
    """Name the instances of other builds. Only the user knows whether one still runs."""
    filters = (f"Name=tag-key,Values={BUILD_TAG}", "Name=instance-state-name,Values=pending,running,stopping,stopped")
    if found := aws("ec2", "describe-instances", "--filters", *filters, query="Reservations[].Instances[].InstanceId"):
        say(
            "Warning: another build is running, or one that was killed has left an instance that costs money. "
            f"If none is running: aws ec2 terminate-instances --region {aws.region} --instance-ids {' '.join(found)}"
        )


def described(aws: Aws, image_id: str) -> str:
    with suppress(Failed):  # it may be deregistered
        if description := aws("ec2", "describe-images", "--image-ids", image_id, query="Images[0].Description"):
            return f"{image_id} ({description})"
    return image_id


def main() -> None:
    given = parsed_arguments()
    aws = Aws(given.region)
    options = options_of(given)
    etcd = Etcd.of(options)
    etcd_warning = image_etcd.check(etcd, former=image_options.recorded_in(given.into))
    if etcd_warning:
        say(etcd_warning)
    checked = checked_for(aws, options, debian_for(given, options), given.package)
    if image.commit().endswith(image.CHANGED):
        say(
            "Warning: this checkout has uncommitted changes. The image gets them, but a module fetched by git does not."
        )
    given.into.mkdir(parents=True, exist_ok=True)
    packages = package.get(given.package, checked.room.architecture, etcd.line_to_build)
    former = image_options.image_in(given.into)
    variables = [
        f"private_subnet={str(options.private).lower()}",
        *image_base.assignments(aws, options.variables),
        *options.assignments,
    ]
    built = image.build(checked, packages, options.subnet, variables)
    image_options.record(given.into, built, options, checked.debian)
    if etcd_warning:  # again, because Packer's output has scrolled it away
        say(etcd_warning)
    say(f"Built {described(aws, built)}.")
    if former:
        say(f"It replaces {described(aws, former)}. Keep that image, to go back to it.")
    say(f"Wrote {IMAGE_FILE} and {OPTIONS_FILE} to {given.into}. The next `terraform apply` there rolls it out.")
