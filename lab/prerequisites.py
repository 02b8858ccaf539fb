"""Checks that this computer can run a lab, before anything is fetched or started."""

import sys
from importlib.util import find_spec

from lab.spec import LabError

LIBRARIES = ("moto", "flask", "flask_cors", "dns", "tomli_w")


def require_prerequisites(platform: str = sys.platform) -> None:
    """Raise LabError unless this is Linux, and the agent was installed with its extra."""
    if platform != "linux":
        raise LabError("the lab needs Linux: run it in a container or a virtual machine (`etcd-asg-agent runbook lab`)")
    if missing := [name for name in LIBRARIES if find_spec(name) is None]:
        fix = "install the agent with its extra, as '.[lab]' in a checkout or as 'etcd-asg-agent[lab] @ URL'"
        raise LabError(f"the lab needs {', '.join(missing)}: {fix}")
