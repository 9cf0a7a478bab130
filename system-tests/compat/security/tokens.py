"""JSON Web Key Sets, tokens and the messages that carry them."""

import base64
import hashlib
import hmac
import json
from typing import Any

from asn1 import children
from cases import Cases, Properties
from pki import Key, issue, shared_key

Object = dict[str, Any]

# The recorded cases must not expire, so every time is long past or far ahead.
PAST, FUTURE = 1_600_000_000, 9_000_000_000
CLAIMS = {"iss": "provider", "aud": "kafka", "sub": "app", "iat": PAST, "exp": FUTURE}
ABSENT = object()
OAUTH = "org.apache.kafka.common.security.oauthbearer.OAuthBearer"
SETTINGS: Properties = {
    "listener.name.outer.oauthbearer.sasl.jaas.config": f"{OAUTH}LoginModule required;",
    "listener.name.outer.oauthbearer.sasl.server.callback.handler.class": f"{OAUTH}ValidatorCallbackHandler",
    "sasl.oauthbearer.jwks.endpoint.url": "file:@/keys",
    "sasl.oauthbearer.expected.issuer": "provider",
    "sasl.oauthbearer.expected.audience": "kafka,cluster",
}
ALLOW = "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls="


def encode(content: bytes) -> str:
    return base64.urlsafe_b64encode(content).decode().rstrip("=")


def text(content: Object | str) -> bytes:
    if isinstance(content, str):
        return content.encode()
    return json.dumps({name: value for name, value in content.items() if value is not ABSENT}).encode()


def jwk(key: Key, **more: Any) -> Object:
    if key.kind.startswith("RSA"):
        modulus, exponent = children(key.public)
        members = {"kty": "RSA", "n": encode(modulus.lstrip(b"\0")), "e": encode(exponent)}
    elif key.kind.startswith("Ed"):
        members = {"kty": "OKP", "crv": key.kind, "x": encode(key.public)}
    else:
        middle = len(key.public) // 2 + 1
        members = {"kty": "EC", "crv": key.kind, "x": encode(key.public[1:middle]), "y": encode(key.public[middle:])}
    return members | {"kid": "one"} | more


def sign(key: Key, algorithm: str = "ES256", header: Object | str = {}, claims: Object | str = CLAIMS) -> str:
    header = header if isinstance(header, str) else {"alg": algorithm, "kid": "one"} | header
    signed = f"{encode(text(header))}.{encode(text(claims))}"
    salt = int(algorithm[2:]) // 8 if algorithm.startswith("PS") else None
    signature = key.sign(signed.encode(), f"sha{algorithm[2:]}", salt)
    if algorithm.startswith("ES"):
        size = len(key.public) // 2
        signature = b"".join(part.lstrip(b"\0").rjust(size, b"\0") for part in children(signature))
    return f"{signed}.{encode(signature)}"


def present(
    cases: Cases,
    name: str,
    token: str,
    keys: list[Object] | str | None = None,
    properties: Properties = {},
    message: str = "n,,\1auth=Bearer {}\1\1",
    options: str = f"{ALLOW}file:@/keys",
) -> None:
    keys = [jwk(shared_key())] if keys is None else keys
    document = text(keys if isinstance(keys, str) else {"keys": [json.loads(text(key)) for key in keys]})
    cases.log_in(name, "OAUTHBEARER", message.format(token), SETTINGS | properties, {"keys": document}, options)


def add(cases: Cases) -> None:
    for group in (key_encodings, key_choice, headers, claims, messages):
        group(cases)


def key_encodings(cases: Cases) -> None:
    rsa, ec = shared_key("RSA"), shared_key()
    modulus = children(rsa.public)[0]
    own, other = (base64.b64encode(issue("CN=provider", cases.root, key=key).der).decode() for key in (rsa, ec))
    token = sign(rsa, "RS256")
    for label, members in {
        "plain": {"use": "sig", "alg": "RS256"},
        "sign-byte": {"n": encode(modulus)},
        "exponent-with-zero": {"e": encode(b"\0\1\0\1")},
        "padding": {"n": base64.urlsafe_b64encode(modulus[1:]).decode()},
        "standard-base64": {"n": base64.b64encode(modulus[1:]).decode()},
        "line-breaks": {"n": base64.encodebytes(modulus[1:]).decode()},
        "alg-rsa": {"alg": "RSA"},
        "other-alg": {"alg": "PS512"},
        "null-members": {"alg": None, "use": None},
        "for-encryption": {"use": "enc"},
        "use-is-number": {"use": 1},
        "verify-operation": {"key_ops": ["verify"]},
        "encrypt-operation": {"key_ops": ["encrypt"]},
        "operations-are-text": {"key_ops": "encrypt"},
        "certificate": {"x5c": [own]},
        "other-certificate": {"x5c": [other]},
        "malformed-second-certificate": {"x5c": [own, "AAAA"]},
        "only-certificate": {"x5c": [own], "n": ABSENT, "e": ABSENT},
    }.items():
        present(cases, f"jwks/{label}", token, [jwk(rsa, **members)])
    for label, thumbprint in [("own", hashlib.sha1(base64.b64decode(own)).digest()), ("other", bytes(20))]:
        token = sign(rsa, "RS256", {"x5t": encode(thumbprint)})
        present(cases, f"jwks/{label}-thumbprint", token, [jwk(rsa, x5c=[own])])

    short = Key("P-521")
    while short.public[1] != 0:
        short = Key("P-521")
    present(cases, "jwks/short-coordinate", sign(short, "ES512"), [jwk(short, x=encode(short.public[2:67]))])
    present(cases, "jwks/long-coordinate", sign(ec), [jwk(ec, x=encode(b"\0" + ec.public[1:33]))])
    present(cases, "jwks/repeated-member", sign(ec), f'{{"keys":[],"keys":[{json.dumps(jwk(ec))}]}}')
    present(cases, "jwks/number-as-key", sign(ec), f'{{"keys":[1,{json.dumps(jwk(ec))}]}}')
    present(cases, "jwks/url-not-allowed", sign(ec), options=f"{ALLOW}file:/other")
    for kind, algorithm in [
        ("RSA", "RS384"), ("RSA", "RS512"), ("RSA", "PS256"), ("RSA", "PS384"), ("RSA", "PS512"), ("RSA-1024", "RS256"),
        ("P-384", "ES384"), ("P-521", "ES512"), ("P-384", "ES256"), ("Ed25519", "EdDSA"), ("Ed448", "EdDSA"),
    ]:
        present(cases, f"jwks/{kind}-{algorithm}", sign(shared_key(kind), algorithm), [jwk(shared_key(kind))])

    signed = sign(ec, header={"alg": "HS256"}).rpartition(".")[0]
    for label, secret, keys in [
        ("shared-key", bytes(32), [{"kty": "oct", "kid": "one", "k": encode(bytes(32))}, jwk(ec)]),
        ("public-key-as-secret", ec.public_info, [jwk(ec)]),
    ]:
        present(cases, f"jwks/{label}", f"{signed}.{encode(hmac.digest(secret, signed.encode(), 'sha256'))}", keys)


def key_choice(cases: Cases) -> None:
    own, other = shared_key(), shared_key(purpose="other")
    named, unnamed = sign(own), sign(own, header={"kid": ABSENT})
    for label, token, keys in [
        ("second-by-id", named, [jwk(other, kid="two"), jwk(own)]),
        ("unknown-id", named, [jwk(own, kid="two")]),
        ("key-without-id", named, [jwk(own, kid=ABSENT)]),
        ("first-without-id", unnamed, [jwk(own), jwk(other)]),
        ("second-without-id", unnamed, [jwk(other), jwk(own)]),
        ("second-with-same-id", named, [jwk(other), jwk(own)]),
        ("second-by-alg", named, [jwk(other, alg="ES384"), jwk(own, alg="ES256")]),
        ("second-by-curve", named, [jwk(shared_key("P-384")), jwk(own)]),
        ("second-by-type", named, [jwk(shared_key("RSA")), jwk(own)]),
        ("after-unknown-type", named, [{"kty": "new", "kid": "one"}, jwk(own)]),
    ]:
        present(cases, f"jwks/{label}", token, keys)


def headers(cases: Cases) -> None:
    key, other = shared_key(), shared_key(purpose="other")
    for label, header in {
        "type": {"typ": "at+jwt"},
        "type-is-number": {"typ": 1},
        "unknown-member": {"ver": 1},
        "critical": {"crit": ["new"], "new": 1},
        "empty-critical": {"crit": []},
        "nested": {"cty": "JWT"},
        "unencoded": {"b64": False},
        "id-is-number": {"kid": 1},
        "lower-case-alg": {"alg": "es256"},
        "repeated-member": '{"alg":"ES256","kid":"two","kid":"one"}',
    }.items():
        present(cases, f"header/{label}", sign(key, header=header))
    present(cases, "header/own-key", sign(other, header={"jwk": jwk(other)}))
    present(cases, "header/none", sign(key, header={"alg": "none"}).rpartition(".")[0] + ".")
    present(cases, "signature/of-other-key", sign(other))
    present(cases, "signature/zeros", f"{sign(key).rpartition('.')[0]}.{encode(bytes(64))}")
    present(cases, "signature/padded", sign(key) + "==")
    present(cases, "signature/fourth-part", sign(key) + ".e30")


def claims(cases: Cases) -> None:
    key = shared_key()
    for label, changed in {
        "plain": {},
        "expired": {"exp": PAST + 1},
        "no-exp": {"exp": ABSENT},
        "exp-is-text": {"exp": str(FUTURE)},
        "exp-with-fraction": {"exp": FUTURE + 0.5},
        "exp-in-year-9999": {"exp": 253_402_300_799},
        "exp-overflows": {"exp": 2**62},
        "no-iat": {"iat": ABSENT},
        "negative-iat": {"iat": -1},
        "future-iat": {"iat": FUTURE - 1},
        "iat-after-exp": {"iat": FUTURE + 1},
        "past-nbf": {"nbf": PAST},
        "future-nbf": {"nbf": FUTURE - 1},
        "negative-nbf": {"nbf": -1},
        "nbf-overflows": {"nbf": -(2**62)},
        "null-nbf": {"nbf": None},
        "nbf-is-text": {"nbf": "soon"},
        "other-issuer": {"iss": "stranger"},
        "no-issuer": {"iss": ABSENT},
        "issuer-list": {"iss": ["provider"]},
        "audience-list": {"aud": ["other", "cluster"]},
        "audience-with-number": {"aud": ["kafka", 1]},
        "other-audience": {"aud": "Kafka"},
        "no-audience": {"aud": ABSENT},
        "no-subject": {"sub": ABSENT},
        "blank-subject": {"sub": " "},
        "subject-is-number": {"sub": 1},
        "subject-with-spaces": {"sub": " admin\t"},
        "subject-with-unicode-space": {"sub": "admin\u00a0"},
        "id-is-number": {"jti": 1},
        "scope": {"scope": "read read"},
        "blank-scope": {"scope": ""},
        "repeated-scope": {"scope": ["read", "read "]},
        "scope-is-number": {"scope": 1},
        "scope-with-number": {"scope": [1]},
    }.items():
        present(cases, f"claim/{label}", sign(key, claims=CLAIMS | changed))
    present(cases, "claim/repeated", sign(key, claims=json.dumps(CLAIMS)[:-1] + ', "sub": "admin"}'))

    prefix = "sasl.oauthbearer."
    any_issuer = {"expected.issuer": None, "allow.unverified.issuer": "true"}
    any_audience = {"expected.audience": None, "allow.unverified.audience": "true"}
    for label, settings, changed in [
        ("other-subject-claim", {"sub.claim.name": "email"}, {"email": "a@acme.example"}),
        ("other-subject-claim-missing", {"sub.claim.name": "email"}, {}),
        ("blank-subject-claim", {"sub.claim.name": ""}, {}),
        ("other-scope-claim", {"scope.claim.name": "scp"}, {"scp": ""}),
        ("any-issuer", any_issuer, {"iss": "stranger"}),
        ("any-issuer-is-number", any_issuer, {"iss": 1}),
        ("any-audience", any_audience, {"aud": "other"}),
        ("issuer-not-configured", {"expected.issuer": None}, {}),
        ("audience-not-configured", {"expected.audience": None}, {}),
    ]:
        properties = {prefix + name: value for name, value in settings.items()}
        present(cases, f"claim/{label}", sign(key, claims=CLAIMS | changed), properties=properties)


def messages(cases: Cases) -> None:
    token = sign(shared_key())
    for label, message in {
        "own-authorization-id": "n,a=app,\1auth=Bearer {}\1\1",
        "other-authorization-id": "n,a=admin,\1auth=Bearer {}\1\1",
        "empty-authorization-id": "n,a=,\1auth=Bearer {}\1\1",
        "channel-binding": "y,,\1auth=Bearer {}\1\1",
        "extension": "n,,\1auth=bearer  {}\1pool=a b\1\1",
        "invalid-extension": "n,,\1auth=Bearer {}\1pool_id=a\1\1",
        "second-token": "n,,\1auth=Bearer {}\1auth=Bearer x\1\1",
    }.items():
        present(cases, f"message/{label}", token, message=message)
