"""Keys and certificates. OpenSSL makes keys and signatures; certificates are assembled here, so they can be invalid."""

import base64
import functools
import hashlib
import itertools
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from asn1 import BMP, NULL, TRUE, UTF8, children, element, integer, octets, oid, sequence

# The recorded cases must not expire, so every date is long past or far ahead.
VALID = ("200101000000Z", "99991231235959Z")
EXPIRED = ("200101000000Z", "210101000000Z")
FUTURE = ("90000101000000Z", "99991231235959Z")

ATTRIBUTES = {
    "CN": "2.5.4.3",
    "C": "2.5.4.6",
    "O": "2.5.4.10",
    "OU": "2.5.4.11",
    "SERIAL": "2.5.4.5",
    "DC": "0.9.2342.19200300.100.1.25",
    "EMAIL": "1.2.840.113549.1.9.1",
}
KEY_OPTIONS = {
    "P-256": "EC -pkeyopt ec_paramgen_curve:P-256",
    "P-384": "EC -pkeyopt ec_paramgen_curve:P-384",
    "P-521": "EC -pkeyopt ec_paramgen_curve:P-521",
    "secp256k1": "EC -pkeyopt ec_paramgen_curve:secp256k1",
    "RSA": "RSA",
    "RSA-512": "RSA -pkeyopt rsa_keygen_bits:512",
    "RSA-1024": "RSA -pkeyopt rsa_keygen_bits:1024",
    "RSA-PSS": "RSA-PSS",
    "RSA-PSS-384": "RSA-PSS -pkeyopt rsa_pss_keygen_md:sha384 -pkeyopt rsa_pss_keygen_mgf1_md:sha384"
    " -pkeyopt rsa_pss_keygen_saltlen:48",
    "Ed25519": "ED25519",
    "Ed448": "ED448",
}
RSA_SIGNATURES = {"md5": 4, "sha1": 5, "sha256": 11, "sha384": 12, "sha512": 13}
ECDSA_SIGNATURES = {"sha1": "1", "sha256": "3.2", "sha384": "3.3", "sha512": "3.4"}
SERIALS = itertools.count(1)


def run(command: str, given: bytes = b"") -> bytes:
    result = subprocess.run(command.split(), input=given, capture_output=True)
    assert result.returncode == 0, f"{command}: {result.stderr.decode()}"
    return result.stdout


def armor(label: str, der: bytes) -> bytes:
    return f"-----BEGIN {label}-----\n{base64.encodebytes(der).decode()}-----END {label}-----\n".encode()


class Key:
    def __init__(self, kind: str = "P-256") -> None:
        self.kind = kind
        self.pem = run(f"openssl genpkey -algorithm {KEY_OPTIONS[kind]}")
        self.der = base64.b64decode(b"".join(self.pem.splitlines()[1:-1]))
        self.public_info = run("openssl pkey -pubout -outform DER", self.pem)
        self.public = children(self.public_info)[1][1:]
        self.identifier = hashlib.sha1(self.public).digest()
        self.path = f"{self.identifier.hex()}.key"
        Path(self.path).write_bytes(self.pem)

    def sign(self, message: bytes, digest: str = "sha256", salt: int | None = None) -> bytes:
        """With the length of a salt, an RSA key signs by PSS."""
        if self.kind.startswith("Ed"):
            Path("message").write_bytes(message)
            return run(f"openssl pkeyutl -sign -rawin -in message -inkey {self.path}")
        pss = "" if salt is None else f"-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:{salt}"
        return run(f"openssl dgst -{digest} -sign {self.path} {pss}", message)

    def algorithm(self, digest: str, salt: int | None) -> bytes:
        if salt is not None:
            sha256 = sequence(oid("2.16.840.1.101.3.4.2.1"), NULL)
            mask = sequence(oid("1.2.840.113549.1.1.8"), sha256)
            parameters = sequence(element(0xA0, sha256), element(0xA1, mask), element(0xA2, integer(salt)))
            return sequence(oid("1.2.840.113549.1.1.10"), parameters)
        if self.kind.startswith("RSA"):
            return sequence(oid(f"1.2.840.113549.1.1.{RSA_SIGNATURES[digest]}"), NULL)
        if self.kind.startswith("Ed"):
            return sequence(oid("1.3.101.112" if self.kind == "Ed25519" else "1.3.101.113"))
        return sequence(oid(f"1.2.840.10045.4.{ECDSA_SIGNATURES[digest]}"))


@functools.cache
def shared_key(kind: str = "P-256", purpose: str = "leaf") -> Key:
    """One key for each kind and purpose, which keeps the recording small."""
    return Key(kind)


@dataclass
class Certificate:
    der: bytes
    subject: bytes
    serial: int
    key: Key


def name(text: str, string_type: int = UTF8) -> bytes:
    """Parts are separated by `/` with the most general first, and the attributes of one part by `|`."""

    def attribute(pair: str) -> bytes:
        kind, value = pair.split("=", 1)
        encoding = {UTF8: "utf-8", BMP: "utf-16-be"}.get(string_type, "latin-1")
        return sequence(oid(ATTRIBUTES[kind]), element(string_type, value.encode(encoding)))

    return sequence(*(element(0x31, *sorted(map(attribute, part.split("|")))) for part in text.split("/") if part))


def extension(identifier: str, value: bytes, critical: bool = False) -> bytes:
    return sequence(oid(identifier), TRUE if critical else b"", octets(value))


def basic_constraints(is_ca: bool = True, path_length: int | None = None) -> bytes:
    limit = b"" if path_length is None else integer(path_length)
    return extension("2.5.29.19", sequence(TRUE if is_ca else b"", limit), True)


def issue(
    subject: str | bytes,
    issuer: Certificate | None,
    *extensions: bytes,
    key: Key | None = None,
    version: int = 3,
    validity: tuple[str, str] = VALID,
    issuer_name: bytes | None = None,
    digest: str = "sha256",
    salt: int | None = None,
) -> Certificate:
    """Without an issuer, the certificate is self-signed."""
    key = key or shared_key()
    subject = name(subject) if isinstance(subject, str) else subject
    signer = issuer.key if issuer else key
    serial = next(SERIALS)
    content = sequence(
        element(0xA0, integer(version - 1)) if version > 1 else b"",
        integer(serial),
        signer.algorithm(digest, salt),
        issuer_name or (issuer.subject if issuer else subject),
        sequence(*(element(0x17 if len(time) == 13 else 0x18, time.encode()) for time in validity)),
        subject,
        key.public_info,
        element(0xA3, sequence(*extensions)) if extensions else b"",
    )
    signature = element(0x03, b"\0", signer.sign(content, digest, salt))
    return Certificate(sequence(content, signer.algorithm(digest, salt), signature), subject, serial, key)


def authority(subject: str | bytes, issuer: Certificate | None = None, *extensions: bytes, **more: Any) -> Certificate:
    more.setdefault("key", shared_key(purpose=repr(subject)))
    return issue(subject, issuer, basic_constraints(), *extensions, **more)


def pem(certificates: list[Certificate]) -> bytes:
    return b"".join(armor("CERTIFICATE", certificate.der) for certificate in certificates)
