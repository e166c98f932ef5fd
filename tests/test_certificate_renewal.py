"""Running processes follow their TLS files without a signal, and keep the old ones while the new are invalid."""

import ssl
import time
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from harness import assert_stays, wait_until
from harness.ops import Api, Ops
from moving.peers import Certificates, Server, wait_caught_up

DAY_S = 86_400
PEM = serialization.Encoding.PEM
REJECTED = "cannot use the changed TLS files"


class Secret:
    """A certificate and its key, which are replaced in the way that Kubernetes updates a mounted Secret."""

    def __init__(self, lab, valid_s=DAY_S):
        self.ca = Certificates(lab).ca
        self.directory = lab.directory / "secret"
        self.directory.mkdir()
        self.certificate = self.directory / "tls.crt"
        self.key = self.directory / "tls.key"
        for path in (self.certificate, self.key):
            path.symlink_to(f"..data/{path.name}")
        self.trust = ssl.create_default_context(cafile=self.ca)
        self.first_expiry = self.issue(valid_s)

    def issue(self, valid_s):
        """Installs a member certificate that expires after this time, and returns its expiry time."""
        ca = x509.load_pem_x509_certificate(self.ca.read_bytes())
        ca_key = serialization.load_pem_private_key(self.ca.with_suffix(".key").read_bytes(), None)
        key = ec.generate_private_key(ec.SECP256R1())
        ca_id = ca.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
        now = datetime.now(UTC)
        names = [x509.DNSName("member.predis.internal"), x509.IPAddress(ip_address("127.0.0.1"))]
        certificate = (
            x509.CertificateBuilder(ca.subject, x509.Name.from_rfc4514_string("CN=node"), key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - timedelta(days=1))
            .not_valid_after(now + timedelta(seconds=valid_s))
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(ca_id), critical=False)
            .sign(ca_key, hashes.SHA256())
        )
        version = self.directory / f"..{certificate.serial_number}"
        version.mkdir()
        (version / "tls.crt").write_bytes(certificate.public_bytes(PEM))
        (version / "tls.key").touch(0o600)
        (version / "tls.key").write_bytes(key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()))
        (self.directory / "..next").symlink_to(version.name)
        (self.directory / "..next").replace(self.directory / "..data")
        return certificate.not_valid_after_utc.timestamp()

    def flags(self):
        return ["--tls-ca", self.ca, "--tls-certificate", self.certificate, "--tls-key", self.key]

    def directives(self):
        return ["--tls-ca-cert-file", self.ca, "--tls-cert-file", self.certificate, "--tls-key-file", self.key]


def presented_expiry(port):
    certificate = ssl.get_server_certificate(("127.0.0.1", port), timeout=10)
    return x509.load_pem_x509_certificate(certificate.encode()).not_valid_after_utc.timestamp()


def gauge(api, name):
    return next(float(line.split()[-1]) for line in api.get("/metrics").text.splitlines() if line.startswith(f"{name} "))


def assert_follows_only_valid_files(secret, port, process, rejection, is_failing):
    """Offers an expired certificate and then a valid one. Returns the expiry time of the latter."""
    secret.issue(-60)
    process.wait_logged(rejection)
    assert_stays(lambda: process.log().count(rejection) == 1, "the problem is logged once", 6)
    assert (presented_expiry(port), is_failing()) == (secret.first_expiry, 1)
    expiry = secret.issue(2 * DAY_S)
    wait_until(lambda: presented_expiry(port) == expiry and not is_failing(), "the new certificate is presented", 30, 0.5)
    return expiry


def test_a_cluster_and_its_clients_outlive_the_first_certificate(lab):
    secret = Secret(lab, valid_s=40)
    first = lab.node("server", *secret.flags(), "--partitions", 16).spawn()
    nodes = [first, *(lab.node("server", *secret.flags(), join=first).spawn() for _ in range(2))]
    apis = [Api(node.metrics_port, secret.trust) for node in nodes]
    wait_until(lambda: all(api.get("/readyz").status == 200 for api in apis), "all nodes are ready")
    client = first.connect(ssl=True, ssl_ca_certs=secret.ca, single_connection_client=True)
    client_id = client.client_id()
    ops = Ops(lab, first, *secret.flags()).start()

    expiry = secret.issue(DAY_S)
    for api in apis:
        wait_until(lambda api=api: gauge(api, "predis_tls_certificate_expires_timestamp_seconds") == expiry, "it is renewed", 30)
    ca = x509.load_pem_x509_certificate(secret.ca.read_bytes())
    assert gauge(apis[0], "predis_tls_ca_expires_timestamp_seconds") == ca.not_valid_after_utc.timestamp()
    first.ctl("--tls-ca", secret.ca, "cluster", "wait")
    while time.time() < secret.first_expiry + 3:
        assert client.set(f"key:{time.time()}", 1)
        time.sleep(0.05)
    assert client.client_id() == client_id

    # The node that restarts needs new links in both directions, and the console needs a new connection.
    first.stop()
    first.flags.remove("--bootstrap")
    first.spawn()
    wait_until(lambda: apis[0].get("/readyz").status == 200, "the restarted node is ready")
    ops.wait_polls(2)
    wait_until(lambda: ops.api.json("/api/summary")["nodes_up"] == 3, "the console sees all nodes")


def test_a_node_follows_only_valid_files(lab):
    secret = Secret(lab)
    node = lab.node("server", *secret.flags()).spawn()
    api = Api(node.metrics_port, secret.trust)
    wait_until(lambda: api.get("/readyz").status == 200, "the node is ready")
    assert_follows_only_valid_files(secret, node.port, node, REJECTED, lambda: gauge(api, "predis_tls_reload_failing"))


def test_the_tls_port_of_a_standalone_server_follows_only_valid_files(lab):
    secret = Secret(lab)
    port = lab.port()
    node = lab.standalone("--tls-port", port, "--tls-auth-clients", "no", *secret.directives())
    api = Api(node.metrics_port)
    expiry = assert_follows_only_valid_files(secret, port, node, REJECTED, lambda: gauge(api, "predis_tls_reload_failing"))
    assert gauge(api, "predis_tls_port_certificate_expires_timestamp_seconds") == expiry


def test_the_console_follows_only_valid_files(lab, standalone):
    secret = Secret(lab)
    ops = Ops(lab, standalone, "--console-certificate", secret.certificate, "--console-key", secret.key)
    ops.api = Api(ops.port, secret.trust)
    ops.start()
    expiry = assert_follows_only_valid_files(
        secret, ops.port, ops, "keeps its previous certificate", lambda: gauge(ops.api, "predis_console_tls_reload_failing")
    )
    assert gauge(ops.api, "predis_console_certificate_expires_timestamp_seconds") == expiry


@pytest.mark.parametrize("damage", ["expired", "missing"])
def test_the_link_to_a_redis_reconnects_with_its_last_valid_files(lab, damage):
    secret = Secret(lab)
    port = lab.port()
    source = Server(lab, "redis", "--tls-port", port, *secret.directives())
    node = lab.standalone("--replicaof", "127.0.0.1", port, "--tls-replication", "yes", *secret.directives())
    wait_caught_up(node, source)
    if damage == "expired":
        secret.issue(-60)
    else:
        secret.key.unlink()
    for value in ("1", "2"):
        assert source.client.client_kill_filter(_type="replica") == 1
        source.client.set("key", value)
        wait_until(lambda value=value: node.client.get("key") == value, "the link is back")
    assert node.log().count("keeps its previous TLS files") == 1
