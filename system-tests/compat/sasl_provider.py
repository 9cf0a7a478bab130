"""An identity provider for `sasl`: DIRECTORY PORT. It serves HTTP on PORT and HTTPS on the next port of 127.0.0.1.

`/keys` is its key set, and `/token` the client credentials grant. Every client's secret is `secret`, and its id is the
token's subject. The ids in FAULTS get tokens that a broker must refuse. DIRECTORY has provider.key and provider.crt.
"""

import base64
import json
import ssl
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

directory, port = sys.argv[1], int(sys.argv[2])
KEY = f"{directory}/provider.key"
FAULTS = {"other-audience": {"aud": "other"}, "other-issuer": {"iss": "other"}}


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def key_set():
    modulus = subprocess.check_output(["openssl", "rsa", "-in", KEY, "-noout", "-modulus"], text=True)
    modulus = bytes.fromhex(modulus.strip().removeprefix("Modulus="))
    return {"keys": [{"kty": "RSA", "kid": "only", "use": "sig", "alg": "RS256", "n": encode(modulus), "e": "AQAB"}]}


def token(client):
    now = int(time.time())
    claims = {"sub": client, "iss": "provider", "aud": "kafka", "iat": now, "exp": now + 3600, **FAULTS.get(client, {})}
    signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "only"}, claims))
    signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", KEY], input=signed.encode())
    return {"access_token": f"{signed}.{encode(signature)}", "token_type": "Bearer", "expires_in": 3600}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.respond(key_set())

    def do_POST(self):
        form = self.rfile.read(int(self.headers["Content-Length"]))
        client, secret = base64.b64decode(self.headers["Authorization"].removeprefix("Basic ")).decode().split(":")
        if secret == "secret" and b"grant_type=client_credentials" in form:
            self.respond(token(client))
        else:
            self.send_error(401)

    def respond(self, document):
        body = json.dumps(document).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


plain, secure = (ThreadingHTTPServer(("127.0.0.1", port + offset), Handler) for offset in (0, 1))
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(f"{directory}/provider.crt", KEY)
secure.socket = context.wrap_socket(secure.socket, server_side=True)
threading.Thread(target=secure.serve_forever, daemon=True).start()
print("listening", flush=True)
plain.serve_forever()
