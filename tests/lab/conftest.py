"""The fixtures of the lab's own tests."""

from tests.kit.lab.fixtures import cloud, etcd_binary, lab, make_lab, shared_cloud

__all__ = ["cloud", "etcd_binary", "lab", "make_lab", "shared_cloud"]
