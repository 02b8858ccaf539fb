"""`etcd-asg-agent clusters`: prints one line for each cluster of an account and region, as soon as it is known.

The tags of the Auto Scaling groups name each cluster and its bucket. The bucket has the settings that the agents have
published, and with those the command asks the agents, as `status --cluster` does. An `Overview` is one cluster's line.
"""

import argparse
import json
import resource
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import as_completed
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain, starmap
from threading import Semaphore

from agent.aws import tagged_groups
from agent.aws.session import Aws
from agent.cli.shared import console
from agent.cli.shared.colours import print_text
from agent.cli.shared.remote_cluster import look, read_fleet
from agent.cli.shared.settings_arguments import add_aws_arguments, aws_options
from agent.model.aws.ebs import BUCKET_TAG, CLUSTER_TAG
from agent.model.aws.fleet import Fleet
from agent.model.faults import CallError, try_read
from agent.model.known import Unknown
from agent.model.settings.named_cluster import TaggedCluster
from agent.model.units import all_of
from agent.settings import loading, published
from agent.settings.problems import SettingsError
from agent.summary.display import overview
from agent.summary.display.overview import Overview
from agent.summary.values import Health
from agent.summary.without_agents import summary_from_aws
from agent.summary.wording import Text
from agent.system.threads import on_a_thread
from agent.telemetry.json_values import plain
from agent.wiring.clients import Wiring
from agent.wiring.named_cluster import operators_session, read_named

DESCRIPTION = """\
Lists the clusters of an AWS account and region: the verdict of `status`, the
voters that answer, the versions of etcd and of the agents, and the writes that
would be lost with all disks. It needs only credentials, and a route to the
agents' port for a verdict. Lines appear in the order of the answers. A cluster
that cannot be read has the cause in its line, and the exit code is 0 all the
same."""

AT_ONCE = 64
"""How many clusters are read at the same time."""

OPEN_FILES = 4096
"""Enough for a connection to each instance of that many clusters. macOS starts with a limit of 256."""

WIDTHS = (11, 6, 7, 10, 7, 0)
"""The widths of `overview.COLUMNS` after the name. They are fixed: a line is printed before the next is known."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add_aws_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON, with one line for each cluster")
    parser.set_defaults(command=show_clusters)


def show_clusters(args: argparse.Namespace) -> int:
    aws = operators_session(aws_options(args))
    groups = tagged_groups.described(aws)
    tagged = tagged_groups.clusters_in(groups)
    without_bucket = tagged_groups.without_tags(groups)  # the groups that lack the tag of their bucket, by cluster

    # Clusters that share a name are shown by their URLs.
    same_name = Counter(cluster.name for cluster in tagged)
    names = {cluster.name if same_name[cluster.name] == 1 else cluster.url: cluster for cluster in tagged}
    overviews = chain(starmap(_without_bucket, without_bucket.items()), _overviews(aws, names, groups))

    if args.json:
        _print_json(aws.region, overviews)
    elif names or without_bucket:
        name_width = max(map(len, (overview.COLUMNS[0], *names, *without_bucket)))
        _print_table(overviews, name_width)
    else:
        console.say(f"No Auto Scaling group in {aws.region} has the tag {CLUSTER_TAG}. Check --region and --profile.")

    return 0


def _without_bucket(name: str, groups: Sequence[str]) -> Overview:
    """Return the line of a cluster whose groups do not name its bucket, with the way to fix that."""
    fix = f"add the tag {BUCKET_TAG} to {all_of(groups)}"
    return overview.of_failure(name, None, f"its bucket is unknown: {fix}. Until then, use `status --config FILE`")


def _overviews(aws: Aws, names: Mapping[str, TaggedCluster], groups: tagged_groups.Described) -> Iterator[Overview]:
    """Start to read the clusters, and return an iterator that yields each one's overview as soon as it is known."""
    _allow_open_files()

    # All clusters share one listing of EC2. With a listing each, AWS would throttle the account, and so their agents
    # too. If the listing fails, each cluster gets that Unknown as its fleet.
    fleets = try_read(partial(tagged_groups.fleets, aws, list(names.values()), groups))
    turn = Semaphore(AT_ONCE)  # each cluster has a thread, but only so many of them read at a time

    def read_one(name: str, tagged: TaggedCluster) -> Overview:
        """Return the cluster's overview. Any failure becomes its line, and is not raised."""
        try:
            with turn:
                settings = loading.load(path=None, named=read_named(aws, tagged))
                # A needed setting that was not published would have this version's default, which may be wrong.
                if lacking := tuple(published.lacking(settings)):
                    raise SettingsError(lacking)
                fleet = fleets if isinstance(fleets, Unknown) else fleets[tagged]
                return _overview(name, tagged.url, Wiring(settings, aws=aws), fleet)
        except CallError as error:
            return overview.of_failure(name, tagged.url, str(error))
        except SettingsError as error:
            return overview.of_failure(name, tagged.url, str(error.problems[0]))
        except Exception as error:  # noqa: BLE001 - whatever one cluster has stored or answered must not hide the others
            return overview.of_failure(name, tagged.url, f"it could not be read ({error!r})")

    futures = [on_a_thread(partial(read_one, name, tagged)) for name, tagged in names.items()]
    return (future.result() for future in as_completed(futures))


def _overview(name: str, url: str, wiring: Wiring, fleet: Fleet | Unknown) -> Overview:
    """Return one cluster's overview: from its best informed agent or, if no agent answers, from what AWS knows."""
    sight = look(wiring, fleet)
    if (status := sight.agents.deciding) is not None:
        return overview.of_agent(name, url, status)

    # No agent has answered, so `look` has read AWS and made a summary of that.
    state = sight.aws
    summary = sight.summary
    assert state is not None
    assert summary is not None

    # The shared listing has only the tagged groups, but the fleet may have other instances. Before saying that the
    # quorum is lost, list the fleet as its agents do.
    if summary.health is Health.NO_QUORUM:
        state = replace(state, observed=replace(state.observed, fleet=read_fleet(wiring)))
        summary = summary_from_aws(state, wiring.policy)
    return overview.of_aws(name, url, summary, state, f"{sight.agents.why_none.detail}{sight.agents.port_advice}")


def _allow_open_files() -> None:
    """Raise this process's limit of open files to `OPEN_FILES`, if the hard limit allows that."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= soft < OPEN_FILES:  # a negative limit means none
        with suppress(ValueError):  # the hard limit is lower
            resource.setrlimit(resource.RLIMIT_NOFILE, (OPEN_FILES, hard))


def _print_table(overviews: Iterator[Overview], name_width: int) -> None:
    def line(cells: Sequence[str]) -> str:
        return "  ".join(map(str.ljust, cells, (name_width, *WIDTHS), strict=False)).rstrip()

    console.say(line(overview.COLUMNS))
    for cluster in overviews:
        print_text(Text(line(overview.cells(cluster)), overview.tone(cluster), wraps=False))


def _print_json(region: str, overviews: Iterator[Overview]) -> None:
    """Print one JSON document. Each cluster is a whole line, which is printed as soon as it is known."""
    console.encoded([f'{{"region": {json.dumps(region)}, "clusters": [\n'])
    for number, cluster in enumerate(overviews):
        console.encoded([", " if number else "  ", json.dumps(plain(cluster)), "\n"])
    console.encoded(["]}\n"])
