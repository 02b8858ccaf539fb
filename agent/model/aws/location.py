"""The AWS account and region of a cluster. Bucket names are global, but EC2 sees only one account and region."""

from dataclasses import asdict, dataclass

from agent.model.documents import Document, dump


@dataclass(frozen=True, slots=True)
class Location:
    """An account and a region. Stored in the generation record, or else once in `generations/N/location.json`."""

    account: str
    region: str

    def __str__(self) -> str:
        return f"account {self.account}, {self.region}"

    def to_json(self) -> str:
        return dump(**asdict(self))

    @classmethod
    def from_json(cls, text: str) -> Location:
        return cls._of(Document(text))

    @classmethod
    def within(cls, doc: Document) -> Location | None:
        """Return the `location` field of a record or a report, or None if it has none."""
        return cls._of(doc.within("location")) if doc.has("location") else None

    @classmethod
    def _of(cls, doc: Document) -> Location:
        return cls(doc.name("account"), doc.name("region"))


def location_field(location: Location | None) -> dict[str, object]:
    """Return the field that `Location.within` reads."""
    return {} if location is None else {"location": asdict(location)}
