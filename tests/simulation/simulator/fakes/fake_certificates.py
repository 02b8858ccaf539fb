"""The fake certificate authority, and the certificates on each disk. `Promises` checks mutual trust."""

from collections.abc import Collection, Mapping, Sequence
from datetime import timedelta

from agent.model.faults import Refused
from agent.model.host.certificates import UNKNOWN_AUTHORITY, Authorities, IssuedCertificates
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.settings.shared_settings import is_tls
from tests.simulation.simulator.fakes.fake_services import Fake
from tests.simulation.simulator.fakes.fake_tls import OPERATORS

LIFE = timedelta(minutes=16)
USUAL_LIFE = timedelta(days=7)
AUTHORITY_LIFE = timedelta(days=3650)


class SimCertificates(Fake):
    name = "ssm"

    def issued(self) -> IssuedCertificates | None:
        if "certificates" in self.agent.faults.refuse:
            raise Refused("reading about.json: the disk failed", UnknownReason.OURS)
        return self.machine.issued

    def authorities(self) -> Authorities | None:
        self.read()
        return self.sim.authorities

    def create_authority(self) -> bool:
        there = self.sim.authorities is not None

        def effect() -> None:
            if self.sim.authorities is None:
                self.sim.promises.at_authority(self.machine)
                self.sim.authorities = Authorities((1,), 1)

        self.write(effect)
        return not there

    def issue(self, authorities: Authorities) -> None:
        def effect() -> None:
            now, machine = self.agent.clients.clock.wall(), self.machine
            machine.write_to_disk()
            until, life = now + AUTHORITY_LIFE, LIFE if self.sim.certified else USUAL_LIFE
            machine.issued = IssuedCertificates(
                authorities, machine.id, machine.ip, now, now + life, until, self.agent.policy.certificate_names
            )

        self.write(effect)

    def trusted_by(self, endpoints: Sequence[ClientUrl]) -> Mapping[ClientUrl, frozenset[int] | Unknown]:
        self.begin_request()
        issued = self.issued()
        known = () if issued is None else issued.authorities.trusted
        return {each: self._trusted_at(each, known) for each in endpoints}

    def _trusted_at(self, url: ClientUrl, known: Collection[int]) -> frozenset[int] | Unknown:
        if not is_tls(url):
            return frozenset()
        other = self.sim.at(url)
        if other is None or not other.speaks or not other.reaches(self.machine):
            return Unknown(UnknownReason.UNREACHABLE, "no answer")
        return frozenset(each if each in known else UNKNOWN_AUTHORITY for each in other.trusts if each < OPERATORS)
