"""Key stores and trust stores, as OpenSSL and keytool write them."""

from pathlib import Path

from asn1 import BMP, children, element, integer, octets, oid, sequence, split, to_ber
from cases import Cases, Properties
from pki import EXPIRED, Certificate, armor, authority, issue, pem, run, shared_key

KEYTOOL = "keytool -J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC -noprompt"
LEGACY = "-provider default -provider legacy"
PASSWORD = "store-secret"
DATA = "1.2.840.113549.1.7.1"


def add(cases: Cases) -> None:
    key_stores(cases)
    trust_stores(cases)


def export(chain: list[Certificate], options: str = "", password: str = PASSWORD) -> bytes:
    Path("chain").write_bytes(chain[0].key.pem + pem(chain))
    return run(f"openssl pkcs12 -export -in chain -name node -passout pass:{password} {LEGACY} {options}")


def keytool(arguments: str) -> bytes:
    """Returns the file `out`."""
    Path("out").unlink(missing_ok=True)
    run(f"{KEYTOOL} {arguments}")
    return Path("out").read_bytes()


def data(content: bytes) -> bytes:
    return sequence(oid(DATA), element(0xA0, octets(content)))


def ber_throughout(store: bytes) -> bytes:
    """Also converts the nested content, and so leaves out the MAC."""
    content = split(split(children(store)[1])[1][1])[0][1]
    return to_ber(sequence(integer(3), data(to_ber(content))))


def key_stores(cases: Cases) -> None:
    sub = authority("CN=sub", cases.root)
    node = issue("CN=node", sub)
    chain = [node, sub, cases.root]

    def serve(label: str, kind: str, store: bytes, password: str | None = PASSWORD, key: str | None = None) -> None:
        properties = {"ssl.keystore.type": kind, "ssl.keystore.password": password, "ssl.key.password": key}
        cases.accept(f"keystore/{label}", [cases.client], None, properties, {"node": store}, reports_chain=True)

    for scheme in ("RC2-40", "RC2-128", "RC4-40", "RC4-128", "3DES"):
        options = f"-keypbe PBE-SHA1-{scheme} -certpbe PBE-SHA1-{scheme} -macalg sha1"
        serve(f"pkcs12-{scheme}", "PKCS12", export(chain, options))
    for label, options in {
        "aes-128": "-keypbe aes-128-cbc -certpbe aes-128-cbc",
        "sha512-mac": "-macalg sha512",
        "no-mac": "-nomac",
        "one-iteration": "-noiter -nomaciter",
        "plain-certificates": "-certpbe NONE",
        "plain-key": "-keypbe NONE",
    }.items():
        serve(f"pkcs12-{label}", "PKCS12", export(chain, options))

    store = export(chain)
    serve("pkcs12", "PKCS12", store)
    serve("pkcs12-as-jks", "JKS", store)
    serve("pkcs12-ber", "PKCS12", to_ber(store))
    serve("pkcs12-ber-throughout", "PKCS12", ber_throughout(store))
    serve("pkcs12-unordered", "PKCS12", export([node, cases.root, authority("CN=stranger"), sub]))
    serve("pkcs12-empty-password", "PKCS12", export(chain, password=""), "")
    serve("pkcs12-wrong-password", "PKCS12", store, "wrong")
    serve("pkcs12-truncated", "PKCS12", store[:-40])
    parts = [children(export(chain, "-nomac", password))[1] for password in (PASSWORD, "key-secret")]
    safes = [split(split(split(split(part)[1][1])[0][1])[0][1]) for part in parts]
    mixed = sequence(integer(3), data(sequence(element(*safes[0][0]), element(*safes[1][1]))))
    serve("pkcs12-key-password", "PKCS12", mixed, key="key-secret")

    Path("in").write_bytes(store)
    convert = f"-importkeystore -srckeystore in -srcstorepass {PASSWORD} -destkeystore out -deststorepass {PASSWORD}"
    serve("pkcs12-keytool", "PKCS12", keytool(convert))
    serve("pkcs12-old-keytool", "PKCS12", keytool(f"-J-Dkeystore.pkcs12.legacy {convert}"))
    sha512 = "-J-Dkeystore.pkcs12.keyProtectionAlgorithm=PBEWithHmacSHA512AndAES_256"
    serve("pkcs12-sha512-prf", "PKCS12", keytool(f"{sha512} {convert}"))
    serve("jceks", "JCEKS", keytool(f"{convert} -deststoretype JCEKS"))
    jks = keytool(f"{convert} -deststoretype JKS -srcalias node -destkeypass key-secret")
    serve("jks", "JKS", jks, key="key-secret")
    serve("jks-wrong-key-password", "JKS", jks)

    for label, options in {"3des": "-v1 PBE-SHA1-3DES", "rc4": "-v1 PBE-SHA1-RC4-128", "md5-des": "-v1 PBE-MD5-DES"}.items():
        key = run(f"openssl pkcs8 -topk8 -passout pass:key-secret {LEGACY} {options}", node.key.pem)
        serve(f"pem-{label}", "PEM", key + pem(chain), None, "key-secret")
    serve("pem-crlf", "PEM", (node.key.pem + pem(chain)).replace(b"\n", b"\r\n"), None)
    serve("pem-key-last", "PEM", b"subject=CN = node\n" + pem(chain) + node.key.pem, None)
    for label, own in {
        "version-1": issue("CN=node", cases.root, version=1),
        "expired": issue("CN=node", cases.root, validity=EXPIRED),
    }.items():
        serve(f"pem-{label}", "PEM", own.key.pem + pem([own]), None)
    for kind in ("RSA", "RSA-PSS", "RSA-PSS-384", "RSA-1024", "Ed25519"):
        serve(f"key-{kind}", "PKCS12", export([issue("CN=node", cases.root, key=shared_key(kind))]))


def trusted_bag(certificate: Certificate, alias: str) -> bytes:
    value = sequence(oid("1.2.840.113549.1.9.22.1"), element(0xA0, octets(certificate.der)))
    friendly = sequence(oid("1.2.840.113549.1.9.20"), element(0x31, element(BMP, alias.encode("utf-16-be"))))
    usage = sequence(oid("2.16.840.1.113894.746875.1.1"), element(0x31, oid("2.5.29.37.0")))
    return sequence(oid("1.2.840.113549.1.12.10.1.3"), element(0xA0, value), element(0x31, friendly, usage))


def trust_stores(cases: Cases) -> None:
    root, stranger = cases.root, authority("CN=stranger")

    def trust(label: str, kind: str, store: bytes, password: str | None = None, peer: Certificate | None = None) -> None:
        properties = {"ssl.truststore.type": kind, "ssl.truststore.password": password}
        cases.accept(f"truststore/{label}", [peer or cases.client], None, properties, {"trust": store})

    trust("pem-x509-label", "PEM", armor("X509 CERTIFICATE", root.der))
    trust("pem-trusted-label", "PEM", run("openssl x509 -addtrust clientAuth -trustout", pem([root])))
    trust("pem-header", "PEM", pem([root]).replace(b"-----\n", b"-----\nComment: the root\n", 1))
    trust("pem-byte-order-mark", "PEM", b"\xef\xbb\xbf" + pem([root]))
    trust("pem-empty", "PEM", b"")

    Path("root").write_bytes(pem([root]))
    create = f"-importcert -file root -keystore out -storepass {PASSWORD}"
    open_options = "-J-Dkeystore.pkcs12.certProtectionAlgorithm=NONE"
    pkcs12, jks = keytool(create), keytool(f"{create} -storetype JKS")
    for label, kind, store in [("pkcs12", "PKCS12", pkcs12), ("jks", "JKS", jks)]:
        trust(label, kind, store, PASSWORD)
        trust(f"{label}-no-password", kind, store)
        trust(f"{label}-wrong-password", kind, store, "wrong")
    trust("pkcs12-ber", "PKCS12", to_ber(pkcs12), PASSWORD)
    trust("pkcs12-unencrypted", "PKCS12", keytool(f"{open_options} {create}"))
    trust("pkcs12-unmarked", "PKCS12", export([root], "-nokeys"), PASSWORD)
    trust("pkcs12-key-of-authority", "PKCS12", export([root]), PASSWORD)
    trust("pkcs12-issuer-of-key", "PKCS12", export([cases.node, root]), PASSWORD)
    trust("pkcs12-own-key", "PKCS12", export([cases.node, root]), PASSWORD, cases.node)
    for label, alias in [("two-aliases", "other"), ("one-alias", "CA")]:
        bags = sequence(trusted_bag(root, "ca"), trusted_bag(stranger, alias))
        trust(f"pkcs12-{label}", "PKCS12", sequence(integer(3), data(sequence(data(bags)))))

    unset: Properties = {"ssl.truststore.type": None, "ssl.truststore.location": None}
    option = "-Djavax.net.ssl.trustStore=@/jvm"
    both = f"{option} -Djavax.net.ssl.trustStorePassword={PASSWORD}"
    outsider = issue("CN=app", stranger)
    for label, properties, store, options, peer in [
        ("jvm-pkcs12", unset, pkcs12, both, cases.client),
        ("jvm-other-client", unset, pkcs12, both, outsider),
        ("jvm-jks-no-password", unset, jks, option, cases.client),
        ("jvm-pkcs12-no-password", unset, pkcs12, option, cases.client),
        ("jvm-missing-file", unset, jks, f"{option}-missing", cases.client),
        ("jvm-overridden", {}, jks, option, cases.client),
        ("none", unset, jks, "", cases.client),
        ("blank-location", unset | {"ssl.truststore.location": ""}, jks, option, cases.client),
        ("only-password", unset | {"ssl.truststore.password": PASSWORD}, jks, option, cases.client),
        ("unknown-manager", {"ssl.trustmanager.algorithm": "Spiffe"}, jks, "", cases.client),
    ]:
        trusted = [stranger] if label == "jvm-overridden" else None
        cases.accept(f"truststore/{label}", [peer], trusted, properties, {"jvm": store}, options)
