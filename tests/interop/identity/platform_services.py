"""Imitates the services through which EKS, AKS and GKE give a Pod its identity.

The working directory has the keys and certificates. While the file `unbound` exists,
no credentials are issued. Each issue prints a line. Credentials expire just after the
margin at which kvorumctl renews them, and the Pod's token file rotates.
"""

import base64
import http.client
import json
import re
import secrets
import ssl
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qsl, urlencode, urlsplit

HOST = "127.0.0.1"
PLAIN_PORT = 9000
MINIO_PORT = 9100
TLS_PORT = 9443
ISSUER = f"http://{HOST}:{PLAIN_PORT}"
LIFETIME_SECONDS = 303
GOOGLE_LIFETIME_SECONDS = 243
GOOGLE_DENIAL = (
    "<Error><Code>AccessDenied</Code><Message>Access denied.</Message>"
    "<Details>nodes@example.test lacks storage.objects.list</Details></Error>"
)

Response = tuple[int, dict[str, str], bytes]
google_tokens: set[str] = set()


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def sign(claims: dict[str, str]) -> str:
    now = int(time.time())
    header = {"alg": "RS256", "typ": "JWT", "kid": "test"}
    payload = {**claims, "iat": now - 60, "nbf": now - 60, "exp": now + 30}
    text = ".".join(encode(json.dumps(part).encode()) for part in (header, payload))
    command = ["openssl", "dgst", "-sha256", "-sign", "server.key"]
    return f"{text}.{encode(subprocess.check_output(command, input=text.encode()))}"


def reply(status: int, body: object) -> Response:
    return status, {}, (body if isinstance(body, str) else json.dumps(body)).encode()


def public_keys() -> Response:
    command = ["openssl", "rsa", "-in", "server.key", "-noout", "-modulus"]
    modulus = subprocess.check_output(command, text=True).removeprefix("Modulus=")
    key = {"kty": "RSA", "kid": "test", "alg": "RS256", "e": "AQAB"}
    return reply(200, {"keys": [{**key, "n": encode(bytes.fromhex(modulus))}]})


def call_minio(method: str, path: str, body: bytes, content_type: str) -> Response:
    trust = ssl.create_default_context(cafile="ca.crt")
    connection = http.client.HTTPSConnection(HOST, MINIO_PORT, context=trust)
    connection.request(method, path, body, {"Content-Type": content_type})
    response = connection.getresponse()
    kept = ("ETag", "Last-Modified")
    headers = {name: value for name in kept if (value := response.getheader(name))}
    return response.status, headers, response.read()


def assume_role(token: str) -> Response:
    """MinIO verifies the token and issues the credentials."""
    form = {
        "Action": "AssumeRoleWithWebIdentity",
        "Version": "2011-06-15",
        "DurationSeconds": "900",
        "WebIdentityToken": token,
    }
    content_type = "application/x-www-form-urlencoded"
    status, _, body = call_minio("POST", "/", urlencode(form).encode(), content_type)
    expiry = time.strftime("%FT%TZ", time.gmtime(time.time() + LIFETIME_SECONDS))
    return reply(status, re.sub("(?<=<Expiration>)[^<]*", expiry, body.decode()))


def pod_identity(token: str) -> Response:
    status, _, body = assume_role(token)
    fields = dict(re.findall(r"<(\w+)>([^<]+)", body.decode()))
    return reply(status, {**fields, "Token": fields.get("SessionToken")})


def azure_token(assertion: str) -> Response:
    if assume_role(assertion)[0] != 200:
        return reply(400, {"error": "invalid_client"})
    claims = {"iss": "https://sts.windows.net/t/", "aud": "https://storage.azure.com"}
    return reply(200, {"access_token": sign(claims), "expires_in": LIFETIME_SECONDS})


def google_token() -> Response:
    """An unbound Pod gets the token of an account without permissions."""
    token = secrets.token_hex()
    if not Path("unbound").exists():
        google_tokens.add(f"Bearer {token}")
    return reply(200, {"access_token": token, "expires_in": GOOGLE_LIFETIME_SECONDS})


class Handler(BaseHTTPRequestHandler):
    def route(self, body: bytes) -> Response:
        if self.path == "/.well-known/openid-configuration":
            unused = {"authorization_endpoint": ISSUER, "token_endpoint": ISSUER}
            return reply(
                200, {"issuer": ISSUER, "jwks_uri": f"{ISSUER}/keys", **unused}
            )
        if self.path == "/keys":
            return public_keys()
        # GCS shares its XML API with S3, so an open bucket of MinIO holds the objects.
        if self.path.startswith("/google"):
            if self.headers["Authorization"] not in google_tokens:
                return reply(403, GOOGLE_DENIAL)
            return call_minio(self.command, self.path, body, "application/octet-stream")
        response = self.issue(body)
        if response[0] == 200:
            print("issued", flush=True)
        return response

    def issue(self, body: bytes) -> Response:
        url = urlsplit(self.path)
        fields = dict(parse_qsl(url.query) + parse_qsl(body.decode()))
        if url.path.startswith("/computeMetadata/"):
            return google_token()
        if Path("unbound").exists():
            return reply(400, "no identity is bound to this subject")
        if "WebIdentityToken" in fields:
            return assume_role(fields["WebIdentityToken"])
        if url.path == "/v1/credentials":
            return pod_identity(self.headers["Authorization"])
        if "client_assertion" in fields:
            return azure_token(fields["client_assertion"])
        return reply(404, "")

    def respond(self) -> None:
        request = self.rfile.read(int(self.headers.get("Content-Length", "0")))
        status, headers, body = self.route(request)
        self.send_response(status)
        for name, value in {**headers, "Content-Length": str(len(body))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = respond


def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("server.crt", "server.key")
    for port in PLAIN_PORT, TLS_PORT:
        server = ThreadingHTTPServer((HOST, port), Handler)
        if port == TLS_PORT:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
    claims = {"iss": ISSUER, "aud": "sts", "sub": "backup", "policy": "readwrite"}
    while True:
        Path("token.new").write_text(sign(claims))
        Path("token.new").replace("token")
        time.sleep(3)


if __name__ == "__main__":
    main()
