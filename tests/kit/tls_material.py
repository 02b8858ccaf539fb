"""Certificate authorities and certificates for tests."""

import ipaddress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID


@dataclass(frozen=True)
class Pair:
    """A certificate and its key, as files."""

    cert: Path
    key: Path

    def encrypt_key(self, form: serialization.PrivateFormat = serialization.PrivateFormat.PKCS8) -> None:
        """Give the key a passphrase."""
        key = serialization.load_pem_private_key(self.key.read_bytes(), None)
        encryption = serialization.BestAvailableEncryption(b"exported")
        self.key.write_bytes(key.private_bytes(serialization.Encoding.PEM, form, encryption))


class Authority:
    """A certificate authority whose files live in one folder. Only a `strict` one states the use of its key."""

    def __init__(
        self,
        folder: Path,
        name: str,
        valid: timedelta = timedelta(hours=1),
        issuer: Authority | None = None,
        *,
        strict: bool = False,
    ) -> None:
        self._folder = folder
        self._key = ec.generate_private_key(ec.SECP256R1())
        self._subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        self._name = name
        issuer = issuer or self
        builder = issuer._builder(self._subject, self._key, valid).add_extension(
            x509.BasicConstraints(ca=True, path_length=None), critical=True
        )
        if strict:
            others = ("digital_signature", "content_commitment", "key_encipherment", "data_encipherment")
            unused = dict.fromkeys((*others, "key_agreement", "encipher_only", "decipher_only"), False)
            builder = builder.add_extension(x509.KeyUsage(key_cert_sign=True, crl_sign=True, **unused), critical=True)
        self.cert = folder / f"{name}.pem"
        self.cert.write_bytes(builder.sign(issuer._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))

    def issue(
        self, name: str, addresses: tuple[str, ...] = (), valid: timedelta = timedelta(hours=1), *, client: bool = True
    ) -> Pair:
        """Issue a certificate for server and client use. A negative `valid` makes an expired one."""
        key = ec.generate_private_key(ec.SECP256R1())
        named = (NameOID.COMMON_NAME, name) if name else (NameOID.ORGANIZATION_NAME, self._name)
        builder = self._builder(x509.Name([x509.NameAttribute(*named)]), key, valid)
        if not client:
            builder = builder.add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        if addresses:
            names = [x509.IPAddress(ipaddress.ip_address(each)) for each in addresses]
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        pair = Pair(self._folder / f"{self._name}-{name}.pem", self._folder / f"{self._name}-{name}.key")
        pair.cert.write_bytes(builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
        pair.key.write_bytes(
            key.private_bytes(
                serialization.Encoding.PEM,
                serialization.PrivateFormat.PKCS8,
                serialization.NoEncryption(),
            )
        )
        return pair

    def _builder(
        self, subject: x509.Name, key: ec.EllipticCurvePrivateKey, valid: timedelta
    ) -> x509.CertificateBuilder:
        now = datetime.now(UTC)
        return (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self._subject)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - timedelta(days=1))
            .not_valid_after(now + valid)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )
