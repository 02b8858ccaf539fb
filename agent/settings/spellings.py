"""Turns other spellings of a name, such as those that the AWS console shows, into the normal form.

`kinds.Text` asks only about a text that is not valid as it is, so a spelling cannot change the meaning of a valid one.
"""

import re


def bucket(text: str) -> str:
    """Return the name in "s3://NAME/" or in a bucket's ARN."""
    return re.sub(r"^((?i:s3)://|arn:aws[a-z-]*:s3:::)", "", text).removesuffix("/")


def prefix(text: str) -> str:
    """Return the prefix without a slash at either end. One with "//" is returned unchanged, and so stays invalid."""
    return text if "//" in text else text.strip("/")


def parameter_path(text: str) -> str:
    """Return the path without a final slash. The root keeps it, because an empty path selects the default."""
    return re.sub(r"(?<=.)/$", "", text)


def zone_id(text: str) -> str:
    """Return the ID in "/hostedzone/ID", as Route 53's API gives it, or in a hosted zone's ARN."""
    return re.sub(r"^(/|arn:aws[a-z-]*:route53:::)?hostedzone/(?=.)", "", text)


def dns_name(text: str) -> str:
    """Return the name in lower case and without a final dot."""
    return re.sub(r"(?<=.)\.$", "", text.lower()) if text.isascii() else text


def dns_names(text: str) -> str:
    """Return the names in normal form, with only a comma between them."""
    return ",".join(dns_name(name.strip()) for name in text.split(",") if name.strip())


def flag(text: str) -> str:
    """Return the name of the etcd flag "--snapshot-count", "snapshot_count" or "ETCD_SNAPSHOT_COUNT"."""
    if re.fullmatch(r"ETCD_[A-Z0-9_]+", text):
        text = text.removeprefix("ETCD_").lower()
    return text.removeprefix("--").replace("_", "-")
