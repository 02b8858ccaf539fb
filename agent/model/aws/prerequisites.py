"""What a new instance needs from the account, from its launch to its first write. `agent.model.aws.healing` judges it.

Each default is the state in which nothing is wrong. A part that could not be read is Unknown.

One read cannot show that a hook was deleted or a target group detached, because AWS keeps no trace of either. So the
caller remembers the `attachments` of each read, and passes them to `after` on the next one, which sets `lost`.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from datetime import timedelta

from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.fleet import Transition
from agent.model.aws.hazards import AwsSettings, unread_settings
from agent.model.known import NOT_ASKED, Unknown, known_or

Tags = frozenset[tuple[str, str]]

# The states of an image that the agent names. EC2 has further ones.
AVAILABLE = "available"
# Not EC2's word: it stands for an image that EC2 does not list, and EC2 does not say why.
GONE = "deregistered, no longer shared, or hidden by the account's Allowed AMIs"


@dataclass(frozen=True, slots=True)
class Template:
    """One version of a launch template, and the state of what it refers to."""

    name: str  # with its version
    exists: bool = True
    # False: the credentials may not read launch templates, as is the role's default. At most the image is then known.
    is_read: bool = True
    image: str = ""
    image_state: str | Unknown = AVAILABLE
    missing_security_groups: tuple[str, ...] | Unknown = ()
    missing_key_pairs: tuple[str, ...] | Unknown = ()
    serves_metadata: bool = True
    tags: Tags = frozenset()  # the tags that the template puts on a new instance


@dataclass(frozen=True, slots=True)
class Subnet:
    id: str
    exists: bool = True
    is_full: bool = False


@dataclass(frozen=True, slots=True)
class Hook:
    """A lifecycle hook, with all that is needed to create it again."""

    name: str
    transition: Transition
    timeout_s: int
    default_result: str


@dataclass(frozen=True, slots=True)
class Attachments:
    """The lifecycle hooks and the target groups that an agent has seen on an Auto Scaling group.

    They appear in `/status`. `doctor` has no earlier read of its own, so it takes them from there.
    """

    hooks: tuple[Hook, ...] = ()
    target_groups: tuple[str, ...] = ()  # ARNs


@dataclass(frozen=True, slots=True)
class GroupLaunch:
    """How an Auto Scaling group would launch its next instance."""

    name: str
    suspended: frozenset[str] = frozenset()  # the names of its suspended processes
    unwell: tuple[str, ...] | Unknown = ()  # its stopped and unhealthy instances; read only if a process is suspended
    templates: tuple[Template, ...] | Unknown = ()  # a mixed instances policy may have several
    has_warm_instances: bool = False  # its warm pool has instances, which can enter service without a template
    subnets: tuple[Subnet, ...] | Unknown = ()
    tags: Tags = frozenset()  # the tags that the group puts on a new instance
    hooks: tuple[Hook, ...] | Unknown = ()  # only the lifecycle hooks that the agent completes
    foreign_hooks: tuple[Hook, ...] = ()  # those that it leaves to other programs; empty if `hooks` is unknown
    target_groups: tuple[str, ...] = ()  # the ARNs of those that are attached to the group
    # What was seen earlier, and is neither back nor replaced. `after` sets it.
    lost: Attachments = field(default_factory=Attachments)

    def after(self, earlier: Attachments) -> GroupLaunch:
        """Return the group with `lost` set to what `earlier` has and the group lacks."""
        # A hook is lost if the group has none for its transition any more, so a renamed hook is not.
        # If the hooks could not be read, all earlier ones count as lost. That only keeps them in `attachments` for the
        # next read: `healing` reports no lost hook while the hooks are unknown.
        transitions = {hook.transition for hook in known_or(self.hooks, ())}
        hooks = tuple(hook for hook in earlier.hooks if hook.transition not in transitions)

        # If the group has at least as many target groups as before, others have taken the place of the detached ones.
        detached = tuple(arn for arn in earlier.target_groups if arn not in self.target_groups)
        are_replaced = len(self.target_groups) >= len(earlier.target_groups)
        return replace(self, lost=Attachments(hooks, () if are_replaced else detached))

    @property
    def terminating_timeout(self) -> timedelta | Unknown:
        """How long a terminating instance is sure to last without a heartbeat.

        That is the shortest timeout of `ending_hooks`, or zero if the agent has no terminating hook.
        """
        if isinstance(self.hooks, Unknown):
            return self.hooks
        return timedelta(seconds=min((hook.timeout_s for hook in self.ending_hooks), default=0))

    @property
    def terminating_hooks(self) -> list[Hook]:
        """Every terminating hook, the agent's first. Empty if the hooks could not be read."""
        hooks = (*known_or(self.hooks, ()), *self.foreign_hooks)
        return [hook for hook in hooks if hook.transition is Transition.TERMINATING]

    @property
    def ending_hooks(self) -> list[Hook]:
        """The terminating hooks whose timeout can end an instance that the agent's hook keeps. Empty without that hook.

        If another program's hook times out with CONTINUE, AWS still waits for the agent's. With ABANDON it does not.
        """
        own = [hook for hook in self.terminating_hooks if hook not in self.foreign_hooks]
        abandoning = [hook for hook in self.terminating_hooks if hook not in own and hook.default_result == "ABANDON"]
        return [*own, *abandoning] if own else []

    @property
    def attachments(self) -> Attachments:
        """What to remember for the next call of `after`: what the group has, and what it has lost."""
        hooks = (*known_or(self.hooks, ()), *self.lost.hooks)
        return Attachments(hooks, (*self.target_groups, *self.lost.target_groups))


@dataclass(frozen=True, slots=True)
class Prerequisites:
    """All that a new instance needs, and the agent's settings that it is compared with."""

    groups: tuple[GroupLaunch, ...] | Unknown = ()
    rules: BucketRules | Unknown = field(default_factory=BucketRules)
    # In the next two, "" means that there is no fault.
    record_fault: str | Unknown = ""  # why no reader can use the newest generation's record
    authority_fault: str | Unknown = ""  # why the cluster's CA can sign no certificate

    # The agent's settings.
    discovery_tags: Tags = frozenset()  # `discovery.tags`, which an instance needs to belong to the fleet
    named_hooks: tuple[str, ...] = ()  # `autoscaling.hooks`
    own_target_groups: tuple[str, ...] = ()  # `load_balancer.target_groups`, in which the agents register

    has_idle_groups: bool = False  # some groups want no instance, and so are not in `groups`
    settings: AwsSettings | Unknown = NOT_ASKED  # what the hazards are judged by; only the running agent adds them

    @property
    def known_groups(self) -> tuple[GroupLaunch, ...]:
        return known_or(self.groups, ())

    @property
    def unread_templates(self) -> tuple[Template, ...]:
        """The templates that may not be read. That is no fault of the setup, so `unread` leaves them out."""
        templates = (template for group in self.known_groups for template in known_or(group.templates, ()))
        return tuple(template for template in templates if not template.is_read)

    def after(self, earlier: Mapping[str, Attachments]) -> Prerequisites:
        """Return these facts with `lost` set in each group. `earlier` is the `attachments` of the previous read."""
        if isinstance(self.groups, Unknown):
            return self
        return replace(self, groups=tuple(group.after(earlier.get(group.name, Attachments())) for group in self.groups))

    @property
    def attachments(self) -> dict[str, Attachments]:
        """What to remember for the next call of `after`, by the group's name. Empty if the groups could not be read."""
        return {group.name: group.attachments for group in self.known_groups}

    @property
    def unread(self) -> dict[str, Unknown]:
        """The parts that could not be read, by their names in messages."""
        return {name: part for name, part in self._parts() if isinstance(part, Unknown)}

    @property
    def all_unread(self) -> dict[str, Unknown]:
        """The same, with the settings that the hazards are judged by."""
        return unread_settings(self.settings) | self.unread

    def _parts(self) -> Iterator[tuple[str, object]]:
        """Yield each part whose read can fail, with its name in messages. A name repeats for each group or template."""
        yield "the group's settings", self.groups
        for group in self.known_groups:
            yield "the launch template", group.templates
            for template in known_or(group.templates, ()):
                yield "the image", template.image_state
                yield "the security groups", template.missing_security_groups
                yield "the key pair", template.missing_key_pairs
            yield "the subnets", group.subnets
            yield "the group's lifecycle hooks", group.hooks

        yield "the CA", self.authority_fault
        yield "the newest record", self.record_fault
        yield "the bucket's lifecycle rules", self.rules
