"""The lower bound for forming with boto3: the fewest requests that the protocol needs, then etcd. For the lab only.

It has no rules, no safety checks, no metrics and no error handling, and imports nothing of the agent.
Usage: `python least_agent.py CONFIG`.
"""

import gc
import os
import sys
import time
import tomllib
from contextlib import suppress
from pathlib import Path

MEMBERS = 3
POLL_SECONDS = 0.05


def main() -> None:
    """Prove the bucket, report, read the fleet, wait for the others, write record and claim, and become etcd."""
    gc.disable()
    import boto3  # noqa: PLC0415 - while the collector is off, as in the agent

    settings = tomllib.loads(Path(sys.argv[1]).read_text())
    address, bucket = settings["http"]["listen"].partition(":")[0], settings["storage"]["bucket"]
    s3 = boto3.client("s3")

    def put_once(key: str) -> None:
        with suppress(s3.exceptions.ClientError):
            s3.put_object(Bucket=bucket, Key=key, Body=b"{}", IfNoneMatch="*")

    def listed(prefix: str) -> list[str]:
        found = s3.list_objects_v2(Bucket=bucket, Prefix=prefix).get("Contents", ())
        return [each["Key"].removeprefix(prefix) for each in found]

    put_once("probe")
    listed("generations/")
    put_once(f"reports/{address}")
    boto3.client("ec2").describe_instances()
    boto3.client("autoscaling").describe_auto_scaling_groups()
    while len(addresses := listed("reports/")) < MEMBERS:
        time.sleep(POLL_SECONDS)
    put_once("generations/1")
    s3.get_object(Bucket=bucket, Key="generations/1")["Body"].read()
    put_once(f"claims/{address}")
    etcd, root = settings["etcd"]["binary"], settings["etcd"]["data_root"]
    os.execv(etcd, [etcd, f"--data-dir={root}/data", *_flags(address, addresses)])  # noqa: S606 - the lab's own etcd


def _flags(address: str, addresses: list[str]) -> list[str]:
    return [
        f"--name={address}",
        *(f"--{flag}=http://{address}:2379" for flag in ("listen-client-urls", "advertise-client-urls")),
        *(f"--{flag}=http://{address}:2380" for flag in ("listen-peer-urls", "initial-advertise-peer-urls")),
        "--initial-cluster=" + ",".join(f"{each}=http://{each}:2380" for each in addresses),
        "--log-level=warn",
    ]


if __name__ == "__main__":
    main()
