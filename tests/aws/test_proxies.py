"""Which hosts botocore reaches without the proxy. Nothing is sent."""

import subprocess
import sys

import pytest

from agent.aws.proxies import imds_without_proxy

ASK = "import sys, botocore.utils as u; print(*(h for h in sys.argv[1:] if not u.get_environ_proxies(f'http://{h}/')))"


@pytest.mark.parametrize("name", ["no_proxy", "NO_PROXY"])
def test_imds_and_the_operators_exceptions_bypass_the_proxy(name: str) -> None:
    given = {"HTTP_PROXY": "http://proxy.test:3128", name: "s3.test"}
    direct = ["169.254.169.254", "[fd00:ec2::254]", "s3.test"]
    command = [sys.executable, "-c", ASK, *direct, "ec2.test"]
    assert subprocess.check_output(command, env=given | imds_without_proxy(given), text=True).split() == direct


@pytest.mark.parametrize("given", [{}, {"http_proxy": "http://proxy.test", "no_proxy": "*"}])
def test_nothing_is_set_where_no_proxy_is_used(given: dict[str, str]) -> None:
    assert imds_without_proxy(given) == {}
