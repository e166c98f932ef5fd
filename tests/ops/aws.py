"""A mock of an AWS account on loopback."""

import json
import re
import secrets
import time
import urllib.parse
from dataclasses import dataclass

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

from .mocks import Mock, Response

# Temporary credentials last this long, so that a test sees several of them.
LIFETIME_S = 6


@dataclass
class Key:
    """An AWS access key."""

    id: str
    secret: str
    token: str | None
    expires_at: float


class Account:
    """Mocks of STS, the instance metadata service and CloudWatch, which agree on the valid keys."""

    def __init__(self, lab, identity_file):
        self.identity_file = identity_file
        self.keys = {}
        self.used = set()
        self.faults = []
        self.sts = Mock(lab, self.serve_sts)
        self.metadata = Mock(lab, self.serve_metadata)
        self.cloudwatch = Mock(lab, self.serve_cloudwatch)

    def new_key(self, source, is_temporary=False):
        """Makes a key whose id begins with the name of its source."""
        token = f"{secrets.token_hex(8)}/+==" if is_temporary else None
        expires_at = int(time.time()) + (LIFETIME_S if is_temporary else 3600)
        key = Key(f"{source}-{secrets.token_hex(4)}", secrets.token_hex(16), token, expires_at)
        self.keys[key.id] = key
        return key

    def issue(self, source, token_field):
        """Returns the fields of new temporary credentials."""
        key = self.new_key(source, is_temporary=True)
        expiration = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(key.expires_at))
        return {"AccessKeyId": key.id, "SecretAccessKey": key.secret, token_field: key.token, "Expiration": expiration}

    def is_signed(self, request, service):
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

    def serve_sts(self, request):
        """Issues credentials for the identity token, or for a signed request."""
        form = dict(urllib.parse.parse_qsl(request.body.decode()))
        if form["Action"] == "AssumeRole":
            source, is_allowed = "assumed", self.is_signed(request, "sts")
        else:
            source, is_allowed = "identity", form["WebIdentityToken"] == self.identity_file.read_text()
        if not is_allowed:
            return Response(403, "")
        fields = "".join(f"<{name}>{value}</{name}>" for name, value in self.issue(source, "SessionToken").items())
        return Response(200, f"<Response><Credentials>{fields}</Credentials></Response>")

    def serve_metadata(self, request):
        """Speaks only version 2, which needs a session token."""
        roles = "/latest/meta-data/iam/security-credentials/"
        if (request.method, request.path) == ("PUT", "/latest/api/token"):
            return Response(200, "session")
        if request.headers["x-aws-ec2-metadata-token"] != "session" or request.path not in (roles, f"{roles}ops"):
            return Response(401, "")
        return Response(200, "ops" if request.path == roles else json.dumps(self.issue("instance", "Token")))

    def serve_cloudwatch(self, request):
        """Accepts whatever is signed."""
        return Response(200 if self.is_signed(request, "monitoring") else 403, "")

    def keys_used(self, source):
        """Returns how many keys from a source have signed a request."""
        return sum(key_id.startswith(source) for key_id in list(self.used))
