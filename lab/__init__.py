"""The lab: an emulated AWS whose instances are local processes that run real etcd and the unmodified agent.

- All traffic stays on loopback. Nothing connects to 169.254.169.254.
- The agent sees what AWS would show it. Only the endpoints differ.
- One daemon (`cloud`) owns every process and address of a lab. They all go away when it exits.
- One lock guards the emulated EC2 and Auto Scaling, so no caller sees a half-finished state change.
"""
