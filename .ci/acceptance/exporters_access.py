"""How the exporters get through to a destination: a proxy, authorization, and AWS credentials. Part of exporters.py.

`predis ops` runs with only the variables that a part gives it, and every endpoint is a mock on loopback.
"""

import base64
import contextlib
import email.message
import email.utils
import http.server
import json
import pathlib
import re
import secrets
import select
import socket
import threading
import time
import urllib.parse
from collections.abc import Callable
from dataclasses import dataclass, field

# mypy: disable-error-code="import-not-found"
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

import lab
from exporters import FarSide, Ops, begin, otlp, start, start_moto
from secured import Authority

# Temporary credentials last this long, so that a part sees several of them.
LIFETIME_S = 6


@dataclass
class Request:
    """What a mock has received."""

    method: str
    path: str
    headers: email.message.Message
    body: bytes
    at: float = field(default_factory=time.time)


@dataclass
class Reply:
    """What a mock replies."""

    status: int = 200
    body: str = "{}"
    headers: dict[str, str] = field(default_factory=dict)


class Mock(http.server.ThreadingHTTPServer):
    """An HTTP server on loopback that records its requests. It is also a proxy, which tunnels only to loopback."""

    def __init__(self, reply: Callable[[Request], Reply] = lambda _: Reply()) -> None:
        super().__init__(("127.0.0.1", 0), MockHandler)
        self.reply = reply
        self.requests: list[Request] = []
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()


class MockHandler(http.server.BaseHTTPRequestHandler):
    """One request to a mock."""

    server: Mock

    def do_POST(self) -> None:
        """Records the request and replies."""
        request = Request(self.command, self.path, self.headers, self.rfile.read(int(self.headers["content-length"] or 0)))
        self.server.requests.append(request)
        reply = self.server.reply(request)
        with contextlib.suppress(OSError):
            self.send_response(reply.status)
            for name, value in {**reply.headers, "content-length": str(len(reply.body.encode()))}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(reply.body.encode())

    do_GET = do_PUT = do_POST

    def do_CONNECT(self) -> None:
        """Records the request, and relays bytes to and from the requested port on loopback."""
        self.server.requests.append(Request(self.command, self.path, self.headers, b""))
        port = int(self.path.rpartition(":")[2])
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as upstream:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            peers = {self.connection: upstream, upstream: self.connection}
            while True:
                for source in select.select(list(peers), [], [])[0]:
                    if not (data := source.recv(65536)):
                        return
                    peers[source].sendall(data)

    def log_message(self, *_: object) -> None:
        """Logs nothing."""


def start_ops(
    predis: str, base: int, folder: pathlib.Path, stack: contextlib.ExitStack, config: str, variables: dict[str, object]
) -> Ops:
    """Starts a node, and `predis ops` with exactly these environment variables."""
    (node,) = start(predis, base, folder, stack, 1)
    ops = Ops(predis, base + 9, folder, node, config)
    ops.args = ["env", "-i", *(f"{name}={value}" for name, value in variables.items()), *ops.args]
    begin(stack, ops)
    return ops


def check_hidden(checks: lab.Checks, ops: Ops, hidden: list[str]) -> None:
    """Checks that neither the log, the console nor the stored state shows any of these secrets."""
    shown = ops.tail(10_000) + str(ops.lanes()) + ops.stored()
    checks.that(not any(secret in shown for secret in hidden), "a credential is shown")


def basic(user: str, password: str) -> str:
    """Returns the value of an Authorization header."""
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def proxy(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """HTTPS goes through the proxy unless NO_PROXY exempts the host. Plain HTTP to loopback never does."""
    paper = Authority(predis, folder / "certs").issue("member", "far")
    tunnelled, exempt, local = FarSide(otlp, paper), FarSide(otlp, paper), FarSide(otlp)
    gateway = Mock()
    password = secrets.token_hex(8)
    urls = [tunnelled.url, exempt.url.replace("127.0.0.1", "localhost"), local.url]
    config = f'ca_file = "{paper.authority}"\n' + "".join(f'[[export]]\nto = "otlp"\nurl = "{url}"\n' for url in urls)
    gateway_url = gateway.url.replace("//", f"//ann:{password}@")
    variables: dict[str, object] = {"HTTPS_PROXY": gateway_url, "HTTP_PROXY": gateway_url, "NO_PROXY": "10.0.0.0/8, localhost"}
    ops = start_ops(predis, base, folder, stack, config, variables)

    lab.until("each has got points", 30, lambda: all(side.items["/v1/metrics"] for side in (tunnelled, exempt, local)), 0.2)
    seen = {(request.method, request.path, request.headers["proxy-authorization"]) for request in gateway.requests}
    checks.that(seen == {("CONNECT", f"127.0.0.1:{tunnelled.server_port}", basic("ann", password))}, f"the proxy got {seen}")
    check_hidden(checks, ops, [password])


def authorization(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """OTLP's headers and Basic authorization, a rejection that repeats them, and a Retry-After that is a date."""
    password, key = secrets.token_hex(8), secrets.token_hex(8)
    (folder / "password").write_text(f"{password}\n")
    (folder / "headers").write_text(f"X-Api-Key: {key}\n")

    def reject(request: Request) -> Reply:
        message = f"no such account: {request.headers['authorization']} ({password}) {request.headers['x-api-key']}"
        return Reply(401, json.dumps({"code": 16, "message": message}))

    def defer_once(_: Request) -> Reply:
        later = email.utils.formatdate(time.time() + 6, usegmt=True)
        return Reply(503, "", {"retry-after": later}) if len(busy.requests) == 1 else Reply()

    with_files, with_url, rejecting, busy = Mock(), Mock(), Mock(reject), Mock(defer_once)
    files = f'username = "ann", password_file = "{folder}/password", headers_file = "{folder}/headers"'
    config = f"""export = [
        {{ to = "otlp", url = "{with_files.url}", {files}, headers = {{ X-Scope-OrgID = "shop" }} }},
        {{ to = "otlp", url = "{with_url.url.replace("//", f"//bob:{password}%40@")}" }},
        {{ to = "otlp", url = "{rejecting.url}", {files} }},
        {{ to = "otlp", url = "{busy.url}" }},
    ]"""
    ops = start_ops(predis, base, folder, stack, config, {})
    lab.until("the second try", 30, lambda: len(busy.requests) > 1, 0.2)

    sent = [with_files.requests[0].headers[name] for name in ("authorization", "x-api-key", "x-scope-orgid")]
    checks.that(sent == [basic("ann", password), key, "shop"], f"headers from the settings: {sent}")
    sent = [with_url.requests[0].headers[name] for name in ("authorization", "host")]
    checks.that(sent == [basic("bob", f"{password}@"), f"127.0.0.1:{with_url.server_port}"], f"headers from the URL: {sent}")
    reason = "status 401: no such account: [redacted] ([redacted]) [redacted]"
    checks.that(ops.tail(10_000).count(reason) == 1, f"the reason is not logged once: {ops.tail()}")
    pause_s = busy.requests[1].at - busy.requests[0].at
    checks.that(4.9 < pause_s < 10, f"the pause for a date 6 s ahead was {pause_s:.1f} s")
    check_hidden(checks, ops, [password, key, basic("ann", password).split()[1]])


@dataclass
class Key:
    """An AWS access key."""

    id: str
    secret: str
    token: str | None
    expires_at: float


class Account:
    """Mocks of STS, the instance metadata service and CloudWatch, which agree on the valid keys."""

    def __init__(self, identity_file: pathlib.Path) -> None:
        self.identity_file = identity_file
        self.keys: dict[str, Key] = {}
        self.used: set[str] = set()
        self.faults: list[str] = []
        self.sts, self.metadata, self.cloudwatch = Mock(self.serve_sts), Mock(self.serve_metadata), Mock(self.serve_cloudwatch)

    def new_key(self, source: str, is_temporary: bool = False) -> Key:
        """Makes a key whose id begins with the name of its source."""
        token = f"{secrets.token_hex(8)}/+==" if is_temporary else None
        expires_at = int(time.time()) + (LIFETIME_S if is_temporary else 3600)
        key = Key(f"{source}-{secrets.token_hex(4)}", secrets.token_hex(16), token, expires_at)
        self.keys[key.id] = key
        return key

    def issue(self, source: str, token_field: str) -> dict[str, object]:
        """Returns the fields of new temporary credentials."""
        key = self.new_key(source, is_temporary=True)
        expiration = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(key.expires_at))
        return {"AccessKeyId": key.id, "SecretAccessKey": key.secret, token_field: key.token, "Expiration": expiration}

    def is_signed(self, request: Request, service: str) -> bool:
        """Checks a signature with botocore, and that its key has not expired."""
        pattern = r"Credential=([^/]+)/\S+, SignedHeaders=(\S+), Signature=(\w+)"
        key_id, names, signature = re.findall(pattern, request.headers["authorization"] or "")[0]
        key = self.keys[key_id]
        headers = {name: request.headers[name] for name in names.split(";")}
        signed = AWSRequest("POST", f"http://{request.headers['host']}{request.path}", headers, request.body)
        signed.context["timestamp"] = request.headers["x-amz-date"]
        auth = SigV4Auth(Credentials(key.id, key.secret), service, "us-east-1")
        is_genuine = auth.signature(auth.string_to_sign(signed, auth.canonical_request(signed)), signed) == signature
        if not is_genuine or request.headers["x-amz-security-token"] != key.token or request.at > key.expires_at:
            self.faults.append(f"{service} rejects {key_id}, which expires in {key.expires_at - request.at:.1f} s")
            return False
        self.used.add(key_id)
        return True

    def serve_sts(self, request: Request) -> Reply:
        """Issues credentials for the identity token, or for a signed request."""
        form = dict(urllib.parse.parse_qsl(request.body.decode()))
        if form["Action"] == "AssumeRole":
            source, is_allowed = "assumed", self.is_signed(request, "sts")
        else:
            source, is_allowed = "identity", form["WebIdentityToken"] == self.identity_file.read_text()
        if not is_allowed:
            return Reply(403, "")
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in self.issue(source, "SessionToken").items())
        return Reply(200, f"<Response><Credentials>{fields}</Credentials></Response>")

    def serve_metadata(self, request: Request) -> Reply:
        """Speaks only version 2, which needs a session token."""
        roles = "/latest/meta-data/iam/security-credentials/"
        if (request.method, request.path) == ("PUT", "/latest/api/token"):
            return Reply(200, "session")
        if request.headers["x-aws-ec2-metadata-token"] != "session" or request.path not in (roles, f"{roles}ops"):
            return Reply(401, "")
        return Reply(200, "ops" if request.path == roles else json.dumps(self.issue("instance", "Token")))

    def serve_cloudwatch(self, request: Request) -> Reply:
        """Accepts whatever is signed."""
        return Reply(200 if self.is_signed(request, "monitoring") else 403, "")

    def keys_used(self, source: str) -> int:
        """Returns how many keys from a source have signed a request."""
        return sum(key_id.startswith(source) for key_id in list(self.used))


def aws(predis: str, base: int, folder: pathlib.Path, checks: lab.Checks, stack: contextlib.ExitStack) -> None:
    """Each source of credentials signs requests, and temporary ones are replaced before they expire."""
    moto_url = start_moto(base + 8, stack)
    identity, role = folder / "identity.jwt", "arn:aws:iam::123456789012:role/ops"
    identity.write_text(secrets.token_hex(16))
    account, unused_proxy = Account(identity), Mock()
    in_environment, in_profile = account.new_key("environment"), account.new_key("profile")
    (folder / ".aws").mkdir()
    keys = f"aws_access_key_id = {in_profile.id}\naws_secret_access_key = {in_profile.secret}"
    (folder / ".aws/credentials").write_text(f"[default]\naws_access_key_id = wrong\n[prod]\n{keys}\n")
    (folder / ".aws/config").write_text(f"[profile ops]\nrole_arn = {role}\nsource_profile = prod\n")

    mock = f'url = "{account.cloudwatch.url}"'
    settings = [
        mock,
        f'{mock}\nprofile = "prod"',
        f'{mock}\nprofile = "ops"',
        f'{mock}\ncredentials = "web-identity"',
        f'{mock}\ncredentials = "instance-role"\nmetadata_url = "{account.metadata.url}"',
        # moto shows that the requests to STS and its replies have the real format.
        f'url = "{moto_url}"\nsts_url = "{moto_url}"\ncredentials = "web-identity"',
        f'url = "{moto_url}"\nsts_url = "{moto_url}"\nprofile = "ops"',
    ]
    config = "".join(f'[[export]]\nto = "cloudwatch"\nregion = "us-east-1"\n{lines}\n' for lines in settings)
    variables: dict[str, object] = {
        "HOME": folder,
        "HTTP_PROXY": unused_proxy.url,
        "AWS_ACCESS_KEY_ID": in_environment.id,
        "AWS_SECRET_ACCESS_KEY": in_environment.secret,
        "AWS_ROLE_ARN": role,
        "AWS_WEB_IDENTITY_TOKEN_FILE": identity,
        "AWS_ENDPOINT_URL_STS": account.sts.url,
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": account.metadata.url,
    }
    ops = start_ops(predis, base, folder, stack, config, variables)

    wanted = {"environment": 1, "profile": 1, "assumed": 3, "identity": 3, "instance": 3}
    lab.until("renewals", 60, lambda: account.faults or all(account.keys_used(name) >= n for name, n in wanted.items()), 0.3)
    lab.until("each has sent points", 30, lambda: all(lane["sent"] for lane in ops.lanes("cloudwatch metrics")), 0.3)
    checks.that(not account.faults, f"{account.faults[:3]}")
    checks.that(not any(lane["error"] or lane["dropped"] for lane in ops.lanes()), f"{ops.lanes()}")
    checks.that(not unused_proxy.requests, "credentials were sent through the proxy in the clear")
    issued = list(account.keys.values())
    check_hidden(
        checks, ops, [identity.read_text(), *(key.secret for key in issued), *(key.token for key in issued if key.token)]
    )
