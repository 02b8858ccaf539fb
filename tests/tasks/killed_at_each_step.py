"""Runs the pickled placement and tasks on stdin once for each call that changes a file, and kills them before it.

Each run is a process of its own. Afterwards its data root is renamed to `killed-N`. The last run reaches its end.
"""

import io
import itertools
import os
import pickle
import signal
import sys
import threading
from datetime import timedelta

from tests.kit.task_rig import TaskRig

CHANGES = {"write", "pwrite", "truncate", "fsync", "flock", "rename", "replace", "unlink"}


def run_until_step(rig, tasks, step):
    steps = itertools.count()

    def before_call(_frame, event, function):
        if event == "c_call" and function.__name__ in CHANGES:
            is_on_a_file = isinstance(function.__self__, io.FileIO | io.BufferedRandom | type(os))
            if is_on_a_file and next(steps) == step:
                os.kill(os.getpid(), signal.SIGKILL)

    threading.setprofile_all_threads(before_call)
    for task in tasks:
        rig.run(task)


if __name__ == "__main__":
    where, tasks = pickle.load(sys.stdin.buffer)  # noqa: S301 - from the test itself
    rig = TaskRig(where)
    rig.objects.aws.bulk_s3(1, timedelta(seconds=1))  # so that not every run loads botocore's model of S3
    for step in itertools.count():
        if os.fork() == 0:
            run_until_step(rig, tasks, step)
            os._exit(0)
        code = os.waitstatus_to_exitcode(os.wait()[1])
        where.root.rename(where.root.with_name(f"killed-{step}"))
        if code != -signal.SIGKILL:
            sys.exit(code)
