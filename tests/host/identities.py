"""One disk's identity at three of its stages."""

from dataclasses import replace

from agent.model.host.disk import Identity, Stage
from agent.model.ids import ClusterId, GenerationNumber, InstanceId, MemberId, Nonce, PeerUrl

IDENTITY = Identity(
    cluster="prod",
    instance=InstanceId("i-0a"),
    generation=GenerationNumber(3),
    stage=Stage.STARTING,
    nonce=Nonce("n1"),
    peer_url=PeerUrl("http://10.0.0.1:2380"),
)
MEMBER = replace(IDENTITY, stage=Stage.MEMBER, member_id=MemberId(0xABC), cluster_id=ClusterId(0xDEF))
FENCED = replace(MEMBER, stage=Stage.FENCED)
