"""The format of the cases, which Verdicts.java and the tests of the crate `security` read."""

import base64
import json
from typing import Any

from pki import Certificate, Key, authority, issue, pem

Properties = dict[str, str | None]
Files = dict[str, bytes]


class Cases:
    """In properties and options, @ stands for the directory of a case's files if a slash follows it."""

    def __init__(self) -> None:
        self.root = authority("CN=root")
        self.node = issue("CN=node", self.root)
        self.client = issue("CN=app", self.root)
        self._blobs: dict[bytes, int] = {}
        self._cases: list[dict[str, Any]] = []

    def accept(
        self,
        name: str,
        chain: list[Certificate],
        trusted: list[Certificate] | None = None,
        properties: Properties | None = None,
        files: Files | None = None,
        options: str = "",
        **peer: Any,
    ) -> None:
        """A client with `chain` connects to a listener that requires a certificate."""
        settings: Properties = {
            "ssl.client.auth": "required",
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": "@/node",
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": "@/trust",
        }
        contents = {"node": self.node.key.pem + pem([self.node]), "trust": pem(trusted or [self.root])}
        self._add(name, settings | (properties or {}), contents | (files or {}), options, self._peer(chain, **peer))

    def connect(
        self,
        name: str,
        chain: list[Certificate],
        host: str,
        trusted: list[Certificate] | None = None,
        **peer: Any,
    ) -> None:
        """A node connects to `host`, which presents `chain`."""
        settings: Properties = {"ssl.truststore.type": "PEM", "ssl.truststore.location": "@/trust"}
        self._add(name, settings, {"trust": pem(trusted or [self.root])}, "", self._peer(chain, host=host, **peer))

    def log_in(
        self, name: str, mechanism: str, message: str, properties: Properties, files: Files, options: str = ""
    ) -> None:
        """A client sends its first SASL message."""
        settings = properties | {"sasl.enabled.mechanisms": mechanism}
        self._add(name, settings, files, options, {"mechanism": mechanism, "message": message})

    def json(self) -> str:
        def lines(items: list[Any]) -> str:
            return ",\n".join(json.dumps(item, separators=(",", ":")) for item in items)

        blobs = [base64.b64encode(blob).decode() for blob in self._blobs]
        return f'{{"cases":[\n{lines(self._cases)}\n],"blobs":[\n{lines(blobs)}\n]}}'

    def _peer(self, chain: list[Certificate], key: Key | None = None, **more: Any) -> dict[str, Any]:
        blobs = [self._blob(certificate.der) for certificate in chain]
        return {"chain": blobs, "key": self._blob((key or chain[0].key).der), "version": "TLSv1.3"} | more

    def _blob(self, content: bytes) -> int:
        return self._blobs.setdefault(content, len(self._blobs))

    def _add(self, name: str, properties: Properties, files: Files, options: str, peer: dict[str, Any]) -> None:
        assert all(case["name"] != name for case in self._cases), name
        self._cases.append({
            "name": name,
            "properties": {key: value for key, value in properties.items() if value is not None},
            "options": options,
            "files": {file: self._blob(content) for file, content in files.items()},
            "peer": peer,
        })
