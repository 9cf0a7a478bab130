"""Certificate chains of clients, and the names of servers."""

import dataclasses
import ipaddress

from asn1 import BMP, IA5, NULL, PRINTABLE, T61, bit, element, integer, octets, oid, sequence
from cases import Cases
from pki import EXPIRED, FUTURE, Certificate, Key, authority, basic_constraints, extension, issue, name, shared_key

SERVER_AUTH, CLIENT_AUTH, ANY_USAGE = "1.3.6.1.5.5.7.3.1", "1.3.6.1.5.5.7.3.2", "2.5.29.37.0"
POLICY, OTHER_POLICY, ANY_POLICY = "2.999.1", "2.999.2", "2.5.29.32.0"
DIGITAL_SIGNATURE, KEY_ENCIPHERMENT, KEY_CERT_SIGN = 0, 2, 5
UNKNOWN_CRITICAL = extension("2.999.9", NULL, True)
APP = "O=Acme/CN=app"


def key_usage(position: int) -> bytes:
    return extension("2.5.29.15", bit(position), True)


def extended_usage(usage: str, critical: bool = False) -> bytes:
    return extension("2.5.29.37", sequence(oid(usage)), critical)


def netscape_type(position: int, critical: bool = False) -> bytes:
    return extension("2.16.840.1.113730.1.1", bit(position), critical)


def policy(identifier: str, critical: bool = False, qualified: bool = False) -> bytes:
    qualifiers = sequence(sequence(oid("1.3.6.1.5.5.7.2.1"), element(IA5, b"https://acme.example/cps")))
    return extension("2.5.29.32", sequence(sequence(oid(identifier), qualifiers if qualified else b"")), critical)


def dns(host: str) -> bytes:
    return element(0x82, host.encode())


def email(address: str) -> bytes:
    return element(0x81, address.encode())


def uri(text: str) -> bytes:
    return element(0x86, text.encode())


def directory(text: str) -> bytes:
    return element(0xA4, name(text))


def ip(*addresses: str) -> bytes:
    return element(0x87, *(ipaddress.ip_address(address).packed for address in addresses))


def names(*alternatives: bytes, critical: bool = False) -> bytes:
    return extension("2.5.29.17", sequence(*alternatives), critical)


def permit(base: bytes) -> bytes:
    return extension("2.5.29.30", sequence(element(0xA0, sequence(base))), True)


def exclude(base: bytes) -> bytes:
    return extension("2.5.29.30", sequence(element(0xA1, sequence(base))), True)


def add(cases: Cases) -> None:
    for group in (leaves, algorithms, issuers, constraints, anchors, building, subjects, servers):
        group(cases)


def leaves(cases: Cases) -> None:
    root = cases.root
    points = sequence(sequence(element(0xA0, element(0xA0, uri("http://acme.example/crl")))))
    for label, extensions in {
        "plain": [basic_constraints(False)],
        "is-ca": [basic_constraints()],
        "path-length-without-ca": [basic_constraints(False, 0)],
        "digital-signature": [key_usage(DIGITAL_SIGNATURE)],
        "key-encipherment": [key_usage(KEY_ENCIPHERMENT)],
        "client-auth": [extended_usage(CLIENT_AUTH, True)],
        "server-auth": [extended_usage(SERVER_AUTH)],
        "any-usage": [extended_usage(ANY_USAGE)],
        "netscape-client": [netscape_type(0)],
        "netscape-server": [netscape_type(1)],
        "netscape-critical": [netscape_type(0, True)],
        "unknown-extension": [extension("2.999.9", NULL)],
        "unknown-critical-extension": [UNKNOWN_CRITICAL],
        "repeated-extension": [extension("2.999.9", NULL)] * 2,
        "crl-points": [extension("2.5.29.31", points)],
        "critical-crl-points": [extension("2.5.29.31", points, True)],
        "critical-policy": [policy(POLICY, True)],
        "policy-qualifiers": [policy(POLICY, False, True)],
        "critical-policy-qualifiers": [policy(POLICY, True, True)],
        "relative-uri": [names(dns("app"), uri("app"))],
        "uri-with-space": [names(uri("spiffe://acme.example/my app"))],
        "urn": [names(uri("urn:uuid:0f6b6a0c-7a52-4b0e-9d3c-1d2f3a4b5c6d"))],
        "key-usage-with-padding": [extension("2.5.29.15", element(0x03, b"\7\x81"), True)],
        "empty-policies": [extension("2.5.29.32", sequence())],
        "repeated-policy": [extension("2.5.29.32", sequence(*[sequence(oid(POLICY))] * 2))],
        "critical-names": [names(uri("spiffe://acme.example/app"), critical=True)],
    }.items():
        cases.accept(f"leaf/{label}", [issue(APP, root, *extensions)])

    for version in ("TLSv1.2", "TLSv1.3"):
        cases.accept(f"leaf/version-1-{version}", [issue(APP, root, version=1)], version=version)
        cases.accept(f"leaf/wrong-key-{version}", [cases.client], key=Key(), version=version)
    cases.accept("leaf/expired", [issue(APP, root, validity=EXPIRED)])
    cases.accept("leaf/future", [issue(APP, root, validity=FUTURE)])
    cases.accept("leaf/self-signed", [issue(APP, None)])

    forger = dataclasses.replace(root, key=Key())
    cases.accept("leaf/forged", [issue(APP, forger)])
    cases.accept("leaf/subject-of-root", [issue("CN=root", root)])
    cases.accept("leaf/subject-of-root-forged", [issue("CN=root", forger)])
    cases.accept("leaf/subject-of-root-expired", [issue("CN=root", root, validity=EXPIRED)])
    cases.accept("leaf/subject-of-root-critical", [issue("CN=root", root, UNKNOWN_CRITICAL)])
    explicit = extension("2.5.29.36", sequence(integer(0, 0x80)), True)
    cases.accept("leaf/subject-of-root-explicit-policy", [issue("CN=root", root, explicit)])
    cases.accept("leaf/requested-and-forged", [issue(APP, forger)], properties={"ssl.client.auth": "requested"})


def algorithms(cases: Cases) -> None:
    for kind in ("P-384", "P-521", "RSA", "RSA-PSS", "RSA-PSS-384", "Ed25519"):
        leaf = issue(APP, cases.root, key=shared_key(kind))
        for version in ("TLSv1.2", "TLSv1.3"):
            cases.accept(f"key/{kind}-{version}", [leaf], version=version)
    for kind in ("RSA", "RSA-PSS"):
        leaf = issue(APP, cases.root, key=shared_key(kind))
        cases.accept(f"key/{kind}-wrong", [leaf], key=shared_key(kind, "issuer"))

    for kind in ("P-384", "P-521", "secp256k1", "RSA-512", "RSA-1024", "RSA-PSS", "Ed25519", "Ed448"):
        root = authority("CN=other", key=shared_key(kind, "issuer"), salt=32 if kind == "RSA-PSS" else None)
        cases.accept(f"issuer-key/{kind}", [issue(APP, root, salt=32 if kind == "RSA-PSS" else None)], [root])

    rsa = authority("CN=rsa", key=shared_key("RSA", "issuer"), digest="sha1")
    for digest in ("md5", "sha1", "sha256", "sha384", "sha512"):
        cases.accept(f"signature/rsa-{digest}", [issue(APP, rsa, digest=digest)], [rsa])
    for salt in (0, 32, 222):
        cases.accept(f"signature/pss-salt-{salt}", [issue(APP, rsa, salt=salt)], [rsa])
    for digest in ("sha1", "sha512"):
        cases.accept(f"signature/ecdsa-{digest}", [issue(APP, cases.root, digest=digest)])


def issuers(cases: Cases) -> None:
    root = cases.root
    key = shared_key(purpose="sub")
    ca = basic_constraints()
    explicit = extension("2.5.29.36", sequence(integer(0, 0x80)), True)
    no_mapping = extension("2.5.29.36", sequence(integer(0, 0x81)), True)
    no_any = extension("2.5.29.54", integer(0), True)
    mapping = extension("2.5.29.33", sequence(sequence(oid(POLICY), oid(OTHER_POLICY))), True)
    for label, (above, own) in {
        "plain": ([ca], []),
        "not-ca": ([basic_constraints(False)], []),
        "no-basic-constraints": ([key_usage(KEY_CERT_SIGN)], []),
        "key-cert-sign": ([ca, key_usage(KEY_CERT_SIGN)], []),
        "no-key-cert-sign": ([ca, key_usage(DIGITAL_SIGNATURE)], []),
        "server-auth": ([ca, extended_usage(SERVER_AUTH)], [extended_usage(CLIENT_AUTH)]),
        "unknown-critical-extension": ([ca, UNKNOWN_CRITICAL], []),
        "critical-policy": ([ca, policy(POLICY, True)], [policy(POLICY)]),
        "critical-policy-qualifiers": ([ca, policy(POLICY, True, True)], [policy(POLICY)]),
        "critical-any-policy-qualifiers": ([ca, policy(ANY_POLICY, True, True)], [policy(POLICY)]),
        "qualifiers-after-no-policy": ([ca], [policy(POLICY, True, True)]),
        "other-policy": ([ca, policy(POLICY)], [policy(OTHER_POLICY)]),
        "critical-other-policy": ([ca, policy(POLICY, True)], [policy(OTHER_POLICY, True)]),
        "inhibit-mapping": ([ca, policy(POLICY), no_mapping], [policy(POLICY)]),
        "inhibit-any-policy": ([ca, policy(POLICY), no_any], [policy(POLICY)]),
        "explicit-policy-met": ([ca, policy(POLICY), explicit], [policy(POLICY)]),
        "explicit-policy-missing": ([ca, policy(POLICY), explicit], []),
        "explicit-policy-other": ([ca, policy(POLICY), explicit], [policy(OTHER_POLICY)]),
        "explicit-policy-mapped": ([ca, policy(POLICY), explicit, mapping], [policy(OTHER_POLICY)]),
        "explicit-policy-any": ([ca, policy(POLICY), explicit], [policy(ANY_POLICY)]),
        "explicit-policy-any-inhibited": ([ca, policy(POLICY), explicit, no_any], [policy(ANY_POLICY)]),
    }.items():
        sub = issue("CN=sub", root, *above, key=key)
        cases.accept(f"issuer/{label}", [issue(APP, sub, *own), sub])

    for label, sub in {
        "version-1": issue("CN=sub", root, key=key, version=1),
        "expired": authority("CN=sub", root, validity=EXPIRED),
        "future": authority("CN=sub", root, validity=FUTURE),
        "forged": authority("CN=sub", dataclasses.replace(root, key=Key())),
    }.items():
        cases.accept(f"issuer/{label}", [issue(APP, sub), sub])

    for length in (0, 1):
        upper = issue("CN=upper", root, basic_constraints(True, length), key=key)
        lower = authority("CN=lower", upper)
        cases.accept(f"issuer/path-length-{length}", [issue(APP, lower), lower, upper])
    for label, below in [("bridge", []), ("below-bridge", ["CN=lower"])]:
        chain = bridged(cases, below)
        cases.accept(f"issuer/path-length-{label}", [issue(APP, chain[0], authority_key(chain[0])), *chain])
    for label, spelling in {
        "printable": name("CN=root", PRINTABLE),
        "capitals": name("CN=ROOT"),
        "spaces": name("CN= root "),
        "t61": name("CN=root", T61),
        "bmp": name("CN=root", BMP),
    }.items():
        cases.accept(f"issuer/name-{label}", [issue(APP, root, issuer_name=spelling)])


def subject_key(key: Key) -> bytes:
    return extension("2.5.29.14", octets(key.identifier))


def authority_key(issuer: Certificate) -> bytes:
    return extension("2.5.29.35", sequence(element(0x80, issuer.key.identifier)))


def bridged(cases: Cases, below: list[str]) -> list[Certificate]:
    """An authority has signed its own new key, with a path length of 0."""
    old, new = shared_key(purpose="sub"), shared_key(purpose="bridge")
    sub = authority("CN=sub", cases.root, subject_key(old), key=old)
    bridge = issue("CN=sub", sub, basic_constraints(True, 0), subject_key(new), authority_key(sub), key=new)
    return [*(authority(subject, bridge, authority_key(bridge)) for subject in below), bridge, sub]


def constraints(cases: Cases) -> None:
    acme, network = permit(dns("acme.example")), permit(ip("10.0.0.0", "255.0.0.0"))
    mail, host = permit(email("acme.example")), permit(uri(".acme.example"))
    with_maximum = extension("2.5.29.30", sequence(element(0xA0, sequence(email("acme.example"), integer(1, 0x81)))), True)
    rows: dict[str, tuple[bytes, str | bytes, list[bytes]]] = {
        "dns-inside": (acme, APP, [dns("app.acme.example")]),
        "dns-outside": (acme, APP, [dns("app.other.example")]),
        "dns-suffix": (acme, APP, [dns("notacme.example")]),
        "dns-one-outside": (acme, APP, [dns("app.acme.example"), dns("other.example")]),
        "dns-wildcard": (acme, APP, [dns("*.acme.example")]),
        "dns-leading-dot": (permit(dns(".acme.example")), APP, [dns("app.acme.example")]),
        "dns-excluded": (exclude(dns("acme.example")), APP, [dns("app.acme.example")]),
        "common-name-inside": (acme, "CN=app.acme.example", []),
        "common-name-outside": (acme, "CN=app.other.example", []),
        "common-name-one-label": (acme, "CN=admin", []),
        "common-name-no-host": (acme, "CN=Jo Doe", []),
        "common-name-excluded": (exclude(dns("admin")), "CN=admin", []),
        "common-name-address-inside": (network, "CN=10.1.2.3", []),
        "common-name-address-outside": (network, "CN=192.0.2.1", []),
        "address-inside": (network, APP, [ip("10.1.2.3")]),
        "address-outside": (network, APP, [ip("192.0.2.1")]),
        "address-other-family": (network, APP, [ip("::1")]),
        "email-inside": (mail, APP, [email("app@acme.example")]),
        "email-outside": (mail, APP, [email("app@other.example")]),
        "email-in-subject": (mail, name("CN=app/EMAIL=app@other.example", IA5), []),
        "uri-inside": (host, APP, [uri("spiffe://prod.acme.example/app")]),
        "uri-outside": (host, APP, [uri("spiffe://other.example/app")]),
        "directory-inside": (permit(directory("O=Acme")), APP, []),
        "directory-outside": (permit(directory("O=Acme")), "O=Other/CN=app", []),
        "directory-printable": (permit(directory("O=acme")), name(APP, PRINTABLE), []),
        "directory-t61": (permit(directory("O=Acme")), name(APP, T61), []),
        "directory-excluded": (exclude(directory("O=Acme")), APP, []),
        "directory-not-excluded": (exclude(directory("O=Other")), APP, []),
        "directory-excluded-wide-letter": (exclude(directory("O=Acme")), "O=\uff21cme/CN=app", []),
        "directory-excluded-other-case": (exclude(directory("O=Köln")), "O=KÖLN/CN=app", []),
        "directory-excluded-alternative": (exclude(directory("O=Köln")), "CN=app", [directory("O=KÖLN")]),
        "directory-not-ascii": (exclude(directory("O=Acme")), "O=Köln/CN=app", []),
        "common-name-beside-relative-uri": (acme, "CN=admin", [dns("app.acme.example"), uri("app")]),
        "common-name-beside-empty-email": (acme, "CN=admin", [dns("app.acme.example"), email("")]),
        "common-name-first-of-two": (acme, "CN=admin|CN=app.acme.example", []),
        "common-name-second-of-two": (acme, "CN=app.acme.example|CN=admin.other.example", []),
        "email-in-subject-beside-name": (mail, name("CN=app/EMAIL=app@other.example", IA5), [email("a@acme.example")]),
        "maximum": (with_maximum, APP, []),
    }
    for label, (constraint, subject, alternatives) in rows.items():
        sub = authority("CN=sub", cases.root, constraint)
        own = [names(*alternatives)] if alternatives else []
        cases.accept(f"constraint/{label}", [issue(subject, sub, *own), sub])

    upper = authority("CN=upper", cases.root, acme)
    for label, subject, alternative in [
        ("inherited-inside", "CN=Issuing CA", "app.acme.example"),
        ("inherited-outside", "CN=Issuing CA", "other.example"),
        ("inherited-by-issuer", "CN=lower", "app.acme.example"),
    ]:
        lower = authority(subject, upper)
        cases.accept(f"constraint/{label}", [issue(APP, lower, names(dns(alternative))), lower, upper])


def anchors(cases: Cases) -> None:
    key = shared_key(purpose="anchor")
    for label, anchor in {
        "version-1": issue("CN=anchor", None, key=key, version=1),
        "expired": authority("CN=anchor", validity=EXPIRED),
        "unknown-critical-extension": authority("CN=anchor", None, UNKNOWN_CRITICAL),
        "no-key-cert-sign": authority("CN=anchor", None, key_usage(DIGITAL_SIGNATURE)),
        "intermediate": authority("CN=anchor", cases.root),
        "name-constraint-met": authority("CN=anchor", None, permit(directory("O=Acme"))),
        "name-constraint-broken": authority("CN=anchor", None, permit(directory("O=Other"))),
        "dns-constraint": authority("CN=anchor", None, permit(dns("acme.example"))),
    }.items():
        cases.accept(f"anchor/{label}", [issue(APP, anchor)], [anchor])
    short = issue("CN=anchor", None, basic_constraints(True, 0), key=key)
    sub = authority("CN=sub", short)
    cases.accept("anchor/path-length", [issue(APP, sub), sub], [short])

    for label, pinned in {
        "self-signed": issue("CN=app", None, basic_constraints(False), key=key),
        "no-basic-constraints": issue("CN=app", None, names(dns("app")), key=key),
        "issued": issue("CN=app", cases.root, basic_constraints(False), key=key),
        "issued-version-1": issue("CN=app", cases.root, key=key, version=1),
    }.items():
        cases.accept(f"pinned/{label}", [pinned], [pinned])
        cases.accept(f"pinned/{label}-signs", [issue("CN=admin", pinned), pinned], [pinned])
    pinned = issue("CN=app", None, basic_constraints(False), key=key)
    cases.accept("pinned/signs-without-chain", [issue("CN=admin", pinned)], [pinned])
    cases.accept("pinned/signs-own-name", [issue("CN=app", pinned)], [pinned])
    cases.accept("pinned/same-key", [issue("CN=admin", None, key=key)], [pinned])
    cases.accept("pinned/wrong-key", [pinned], [pinned], key=Key())
    for label, pinned in {
        "server-auth": issue("CN=app", None, extended_usage(SERVER_AUTH)),
        "expired": issue("CN=app", None, validity=EXPIRED),
    }.items():
        cases.accept(f"pinned/{label}", [pinned], [pinned])


def building(cases: Cases) -> None:
    root, stranger = cases.root, authority("CN=stranger")
    upper = authority("CN=upper", root)
    lower = authority("CN=lower", upper)
    leaf = issue(APP, lower)
    for label, chain in {
        "with-root": [lower, upper, root],
        "reversed": [upper, lower],
        "missing": [lower],
        "repeated": [lower, lower, upper],
        "unrelated": [lower, stranger, upper],
        "cross-signed": [lower, authority("CN=upper", stranger), upper],
        "expired-twin": [lower, authority("CN=upper", root, validity=EXPIRED), upper],
        "expired-cross-root": [lower, upper, authority("CN=root", stranger, validity=EXPIRED)],
        "too-long": [lower, upper] + [stranger] * 9,
    }.items():
        cases.accept(f"path/{label}", [leaf, *chain])
    cases.accept("path/own-root", [issue(APP, stranger), stranger])

    twin = authority("CN=root", key=Key())
    cases.accept("path/first-of-twin-roots", [cases.client], [root, twin])
    cases.accept("path/second-of-twin-roots", [cases.client], [twin, root])

    def identified(issuer: Certificate, serial: int) -> bytes:
        parts = element(0x80, issuer.key.identifier), element(0xA1, directory("CN=root")), integer(serial, 0x82)
        return extension("2.5.29.35", sequence(*parts))

    sub = authority("CN=sub", root, subject_key(shared_key()), key=shared_key())
    cases.accept("path/authority-serial", [issue(APP, sub, identified(sub, sub.serial)), sub])
    cases.accept("path/other-authority-serial", [issue(APP, sub, identified(sub, 0xFFFF)), sub])


def subjects(cases: Cases) -> None:
    for label, subject in {
        "escapes": name('O=Acme, Inc/CN= a=b;"c" #<d>+\\ '),
        "unicode": name("CN=Köln"),
        "nul": name("CN=admin\0app"),
        "several-values": name("OU=a|CN=b"),
        "no-keyword": name("DC=example/SERIAL=7/EMAIL=a@acme.example", IA5),
        "empty": name(""),
        "empty-part": sequence(name("CN=admin")[2:], element(0x31), name("CN=app")[2:]),
    }.items():
        cases.accept(f"subject/{label}", [issue(subject, cases.root, names(dns("app")))])
    cases.accept("subject/empty-with-critical-names", [issue("", cases.root, names(dns("app"), critical=True))])


def servers(cases: Cases) -> None:
    root = cases.root
    for label, (alternative, host) in {
        "exact": (dns("Node.example"), "node.EXAMPLE"),
        "other": (dns("other.example"), "node.example"),
        "wildcard": (dns("*.kafka.example"), "node-0.kafka.example"),
        "wildcard-short-domain": (dns("*.kafka-headless"), "node-0.kafka-headless"),
        "wildcard-two-labels": (dns("*.example"), "node.kafka.example"),
        "wildcard-no-label": (dns("*.kafka.example"), "kafka.example"),
        "wildcard-alone": (dns("*"), "node"),
        "wildcard-without-domain": (dns("no*"), "node"),
        "wildcard-prefix": (dns("node-*.example"), "node-0.example"),
        "wildcard-other-prefix": (dns("node-*.example"), "edge-0.example"),
        "wildcard-twice": (dns("n*-*0.example"), "node-10.example"),
        "wildcard-second-label": (dns("node.*.example"), "node.kafka.example"),
        "underscore": (dns("node_0.example"), "node_0.example"),
        "address": (ip("127.0.0.1"), "127.0.0.1"),
        "other-address": (ip("127.0.0.2"), "127.0.0.1"),
        "address-as-name": (dns("127.0.0.1"), "127.0.0.1"),
        "common-name-beside-address": (ip("127.0.0.1"), "node.example"),
    }.items():
        cases.connect(f"host/{label}", [issue("CN=node.example", root, names(alternative))], host)
    for label, (subject, host) in {
        "version-1": ("CN=localhost", "localhost"),
        "wildcard": ("CN=*.kafka-headless", "node-0.kafka-headless"),
        "not-last": ("CN=node/CN=other", "node"),
        "address": ("CN=127.0.0.1", "127.0.0.1"),
    }.items():
        cases.connect(f"host/common-name-{label}", [issue(subject, root, version=1)], host)
    sub = authority("CN=sub", root, permit(dns("acme.example")))
    for label, subject, host in [
        ("inside", "CN=node.acme.example", "node.acme.example"),
        ("outside", "CN=node.other.example", "node.other.example"),
        ("wildcard-outside", "CN=*.other.example", "node.other.example"),
    ]:
        cases.connect(f"host/constrained-{label}", [issue(subject, sub), sub], host)

    for label, usage in {
        "server-auth": extended_usage(SERVER_AUTH),
        "client-auth": extended_usage(CLIENT_AUTH),
        "gated-cryptography": extended_usage("2.16.840.1.113730.4.1"),
        "key-encipherment": key_usage(KEY_ENCIPHERMENT),
        "netscape-client": netscape_type(0),
    }.items():
        cases.connect(f"server/{label}", [issue("CN=node", root, usage)], "node")
    for version in ("TLSv1.2", "TLSv1.3"):
        cases.connect(f"server/wrong-key-{version}", [cases.node], "node", key=Key(), version=version)
        rsa = issue("CN=node", root, key=shared_key("RSA"), version=1)
        cases.connect(f"server/version-1-{version}", [rsa], "node", version=version)
    pinned = issue("CN=node", None, basic_constraints(False))
    cases.connect("server/pinned", [pinned], "node", [pinned])
    cases.connect("server/pinned-other-host", [pinned], "other", [pinned])
    cases.connect("server/signed-by-pinned", [issue("CN=other", pinned), pinned], "other", [pinned])
