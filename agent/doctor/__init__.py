"""`etcd-asg-agent doctor`: finds problems that would keep the agent from working on this machine.

`looking/` reads facts and changes nothing. `judging/` turns the facts into findings and does no I/O. The daemon uses
neither, so a finding never influences a decision.
"""
