"""How a setting is declared: a dataclass field that carries its kind, default and description."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, fields
from enum import Enum, auto
from typing import Any

from agent.settings.kinds import Kind

ENVIRONMENT_PREFIX = "ETCD_ASG_AGENT__"
CLUSTER_VARIABLE = "ETCD_ASG_AGENT_CLUSTER"
"""The variable for `--cluster`. It is no setting."""


class Layer(Enum):
    """The kind of source that has given a setting. A later one overrides an earlier one."""

    NAMED_CLUSTER = auto()
    FILE = auto()
    ENVIRONMENT = auto()
    FLAG = auto()


def setting(kind: Kind, default: object, doc: str) -> Any:
    """Declare an optional setting. Returns `Any`, so that the annotation of the field gives the type."""
    return field(default=default, metadata={"kind": kind, "doc": doc})


def required(kind: Kind, example: object, doc: str) -> Any:
    """Declare a required setting. `example` is its value in the example file."""
    return field(metadata={"kind": kind, "doc": doc, "example": example})


@dataclass(frozen=True, slots=True)
class Declaration:
    """The declaration of one setting."""

    key: str  # SECTION.NAME, such as "etcd.client_port"
    kind: Kind
    doc: str
    required: bool
    default: object
    """The default, or the example value of a required setting."""

    @property
    def section(self) -> str:
        return self.key.partition(".")[0]

    @property
    def name(self) -> str:
        return self.key.partition(".")[2]

    @property
    def variable(self) -> str:
        """The name of the environment variable for this setting."""
        return ENVIRONMENT_PREFIX + self.key.replace(".", "__").upper()


def declarations(sections: Mapping[str, type]) -> Iterator[Declaration]:
    """Yield the declaration of each field of these section classes, in order."""
    for section, section_class in sections.items():
        for declared_field in fields(section_class):
            metadata = declared_field.metadata
            is_required = "example" in declared_field.metadata
            default = metadata["example"] if is_required else declared_field.default
            yield Declaration(
                f"{section}.{declared_field.name}", metadata["kind"], metadata["doc"], is_required, default
            )
