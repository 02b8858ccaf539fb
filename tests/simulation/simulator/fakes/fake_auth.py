"""etcd's authentication in the simulation: which calls of an agent need a login, and when one fails.

- A certificate logs in on any TLS connection, also without a quorum. Plain text has no certificate.
- A password gets a token from a voter that has a leader. A learner issues none, and accepts that of a voter.
- A token ends with that etcd's process, with the agent's, and five minutes after its last use.
- Every call needs a login, also Status. Metrics and handshakes need none.

Users are not modelled: once authentication is on, it is on in every cluster that has data.
"""

from datetime import timedelta

from agent.model.faults import Unavailable
from agent.model.known import UnknownReason
from agent.model.settings.lockout import LoginRefused
from agent.model.settings.shared_settings import is_tls
from tests.simulation.simulator.logs import voters_in
from tests.simulation.simulator.machines import Machine
lazy from tests.simulation.simulator.agents import Agent
lazy from tests.simulation.simulator.sim import Sim

TOKEN_LIFE = timedelta(minutes=5)


class Auth:
    def __init__(self, sim: Sim, *, by_password: bool) -> None:
        self.sim = sim
        self.by_password = by_password  # the agents have `auth.user`; otherwise only their certificates
        self.is_on = False

    def log_in(self, agent: Agent, server: Machine, url: str, leaderless: UnknownReason = UnknownReason.FAILED) -> None:
        """Raise unless this etcd, which answers, accepts a call of the agent."""
        if not self.is_on or not (server.data.lineage.writes or server.data.lineage.seed):
            return
        if self.by_password:
            process = server.id, server.starts
            if process not in agent.tokens or self.sim.now - agent.tokens[process] >= TOKEN_LIFE:
                self._authenticate(agent, server, leaderless)
            agent.tokens[process] = self.sim.now
        elif not is_tls(url):
            raise LoginRefused("etcdserver: user name is empty")

    def _authenticate(self, agent: Agent, server: Machine, leaderless: UnknownReason) -> None:
        call, is_voter = f"Authenticate as 'root' at {server.ip}", server.data.member in voters_in(server.data.applied)
        if not is_voter and not agent.tokens:
            raise Unavailable(UnknownReason.FAILED, f"{call}: etcdserver: rpc not supported for learner")
        if server.stuck or self.sim.raft.leader_of(server) is None:
            raise Unavailable(leaderless, f"{call}: etcdserver: request timed out")
        if is_voter and agent.machine.wrong_password:
            raise LoginRefused(f"{call}: etcdserver: authentication failed, invalid user ID or password")
