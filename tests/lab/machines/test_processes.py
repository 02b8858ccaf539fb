"""The search for a machine's processes."""

import subprocess
import uuid

from agent.lab.machines import processes


def test_a_process_is_found_while_its_exec_is_still_under_way():
    """Popen returns before Linux has laid out the new environment. A large one makes that take long enough."""
    instance = f"i-{uuid.uuid4().hex}"
    environment = {processes.MARK: instance, **{f"V{number}": "x" for number in range(20_000)}}
    for _ in range(20):
        with subprocess.Popen(["/bin/cat"], env=environment, stdin=subprocess.PIPE) as child:
            assert [each.pid for each in processes.marked([instance])] == [child.pid]
