"""Process supervisors of a stub for etcd, for a test and for the scripts that it starts."""

from pathlib import Path

from agent.host.supervisor_process import ProcessSupervisor
from agent.system.clock import SystemClock

agents: list[ProcessSupervisor] = []
"""This test's supervisors. Each must reap its child, or it stays a zombie."""


def agent(root: Path) -> ProcessSupervisor:
    agents.append(ProcessSupervisor(str(root.parent / "etcd"), root, root / "etcd.log", SystemClock()))
    return agents[-1]


def environment(root: Path, **more: str) -> dict[str, str]:
    return {"ETCD_DATA_DIR": str(root / "data"), **more}
