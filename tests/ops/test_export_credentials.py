"""How the exporters get through to a destination: a proxy, authorization, and AWS credentials. Every endpoint is a mock."""

import base64
import json
import secrets
import time
from email.utils import formatdate

from exporters import FarSide, otlp, start_moto
from harness import wait_until
from harness.ops import Ops
from secured import Authority

from .aws import Account
from .mocks import Mock, Response

PASSWORD = "a-private-password"
API_KEY = "a-private-key"


def start_ops(lab, node, config, **variables):
    """Starts `predis ops` with exactly these environment variables."""
    ops = Ops(lab, node, config=config)
    ops.launcher = ["env", "-i", *(f"{name}={value}" for name, value in variables.items())]
    return ops.start()


def otlp_export(url):
    return f'[[export]]\nto = "otlp"\nurl = "{url}"\n'


def exports(ops, prefix=""):
    return [export for export in ops.api.json("/api/cluster")["exports"] if export["name"].startswith(prefix)]


def assert_hidden(ops, *credentials):
    # Gives the store time to write.
    ops.wait_polls(3)
    stored = "".join(path.read_text(encoding="latin-1") for path in ops.directory.rglob("*") if path.is_file())
    shown = ops.log() + str(exports(ops)) + stored
    assert not [credential for credential in credentials if credential in shown]


def basic(user, password):
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def test_https_uses_the_proxy_unless_exempt_and_http_to_loopback_never_does(lab, node):
    certificate = Authority(lab.binary, lab.directory / "certs").issue("member", "collector")
    tunnelled = FarSide(otlp, certificate)
    exempt = FarSide(otlp, certificate)
    plain = FarSide(otlp)
    urls = [tunnelled.url, exempt.url.replace("127.0.0.1", "localhost"), plain.url]
    config = f'ca_file = "{certificate.authority}"\n' + "".join(map(otlp_export, urls))
    proxy = Mock(lab)
    proxy_url = proxy.url.replace("//", f"//ann:{PASSWORD}@")
    ops = start_ops(lab, node, config, HTTPS_PROXY=proxy_url, HTTP_PROXY=proxy_url, NO_PROXY="10.0.0.0/8, localhost")

    wait_until(lambda: all(collector.items["/v1/metrics"] for collector in (tunnelled, exempt, plain)), "each has points")
    seen = {(request.method, request.path, request.headers["proxy-authorization"]) for request in proxy.requests}
    assert seen == {("CONNECT", f"127.0.0.1:{tunnelled.server_port}", basic("ann", PASSWORD))}
    assert_hidden(ops, PASSWORD)


def test_credentials_from_files_are_sent_and_redacted_from_a_rejection(lab, node):
    def reject(request):
        message = f"no such account: {request.headers['authorization']} ({PASSWORD}) {request.headers['x-api-key']}"
        return Response(401, json.dumps({"code": 16, "message": message}))

    (lab.directory / "password").write_text(f"{PASSWORD}\n")
    (lab.directory / "headers").write_text(f"X-Api-Key: {API_KEY}\n")
    settings = f"""username = "ann"
        password_file = "{lab.directory}/password"
        headers_file = "{lab.directory}/headers"
        headers = {{ X-Scope-OrgID = "shop" }}"""
    collector = Mock(lab, reject)
    ops = start_ops(lab, node, otlp_export(collector.url) + settings)
    wait_until(lambda: len(collector.requests) >= 3, "several requests were rejected")

    sent = [collector.requests[0].headers[name] for name in ("authorization", "x-api-key", "x-scope-orgid")]
    assert sent == [basic("ann", PASSWORD), API_KEY, "shop"]
    assert ops.log().count("status 401: no such account: [redacted] ([redacted]) [redacted]") == 1
    assert_hidden(ops, PASSWORD, API_KEY, basic("ann", PASSWORD).split()[1])


def test_credentials_in_the_url_become_a_header(lab, node):
    collector = Mock(lab)
    ops = start_ops(lab, node, otlp_export(collector.url.replace("//", f"//bob:{PASSWORD}%40@")))
    request, *_ = wait_until(lambda: collector.requests, "a request has arrived")
    assert request.headers["authorization"] == basic("bob", f"{PASSWORD}@")
    assert request.headers["host"] == f"127.0.0.1:{collector.server_port}"
    assert_hidden(ops, PASSWORD)


def test_retry_after_may_be_a_date(lab, node):
    collector = Mock(lab, lambda _: Response(503, "", {"retry-after": formatdate(time.time() + 6, usegmt=True)}))
    start_ops(lab, node, otlp_export(collector.url))
    wait_until(lambda: len(collector.requests) > 1, "the request is repeated", 30)
    assert collector.requests[1].at - collector.requests[0].at > 4.9


def test_each_source_of_aws_credentials_signs_and_is_renewed_in_time(lab, node):
    moto_url = start_moto(lab.port(), lab.cleanup)
    role = "arn:aws:iam::123456789012:role/ops"
    identity = lab.directory / "identity.jwt"
    identity.write_text(secrets.token_hex(16))
    account = Account(lab, identity)
    unused_proxy = Mock(lab)
    in_environment = account.new_key("environment")
    in_profile = account.new_key("profile")
    (lab.directory / ".aws").mkdir()
    keys = f"aws_access_key_id = {in_profile.id}\naws_secret_access_key = {in_profile.secret}"
    (lab.directory / ".aws/credentials").write_text(f"[default]\naws_access_key_id = wrong\n[prod]\n{keys}\n")
    (lab.directory / ".aws/config").write_text(f"[profile ops]\nrole_arn = {role}\nsource_profile = prod\n")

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
    variables = {
        "HOME": lab.directory,
        "HTTP_PROXY": unused_proxy.url,
        "AWS_ACCESS_KEY_ID": in_environment.id,
        "AWS_SECRET_ACCESS_KEY": in_environment.secret,
        "AWS_ROLE_ARN": role,
        "AWS_WEB_IDENTITY_TOKEN_FILE": identity,
        "AWS_ENDPOINT_URL_STS": account.sts.url,
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": account.metadata.url,
    }
    ops = start_ops(lab, node, config, **variables)

    wanted = {"environment": 1, "profile": 1, "assumed": 3, "identity": 3, "instance": 3}
    wait_until(lambda: all(account.keys_used(source) >= count for source, count in wanted.items()), "the keys were renewed")
    wait_until(lambda: all(export["sent"] for export in exports(ops, "cloudwatch metrics")), "each export has sent points")
    assert not account.faults
    assert not [export for export in exports(ops) if export["error"] or export["dropped"]]
    assert not unused_proxy.requests
    issued = list(account.keys.values())
    assert_hidden(ops, identity.read_text(), *(key.secret for key in issued), *(key.token for key in issued if key.token))
