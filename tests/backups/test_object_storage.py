"""Backups in object storage: every command works there, and a failure names its cause and leaves no backup."""

import json
import os
import re
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread

import pytest

from harness import fill, missing_keys, wait_until

from .conftest import LARGE, LARGE_KEYS, SMALL_KEYS, start_node
from .stores import BUCKET, SECRET, Relay, SeaweedFs, Store, start_azurite

MIB = 1 << 20


@pytest.fixture(params=["s3", "gs", "az"])
def store(request, lab, prefix):
    if request.param == "az":
        return Store(f"az://{BUCKET}/{prefix}", start_azurite(lab))
    if request.param == "gs":
        return SeaweedFs(lab, is_public=True).as_google(prefix)
    return request.getfixturevalue("s3").store(prefix)


def test_every_command_works_on_a_bucket(lab, source, store):
    keys = SMALL_KEYS + LARGE_KEYS
    made = json.loads(store.ctl(source, "backup", "create", "--to", f"{store.url}/one", "--json"))
    assert (made["directory"], made["paged_keys"]) == (f"{store.url}/one", keys)
    assert "it contains a backup" in store.ctl(source, "backup", "create", "--to", f"{store.url}/one", status=2)
    assert f"{keys} keys" in store.ctl(source, "backup", "verify", f"{store.url}/one/")
    assert made["cluster"] in store.ctl(source, "backup", "show", f"{store.url}/one")
    assert f"exported {keys} keys" in store.ctl(source, "export", lab.directory / "out.rdb", "--backup", f"{store.url}/one")
    assert "is not a backup" in store.ctl(source, "backup", "verify", f"{store.url}/other", status=2)
    elsewhere = store.url.replace(BUCKET, "absent")
    assert "404 Not Found" in store.ctl(source, "backup", "create", "--to", elsewhere, status=1)

    target = start_node(lab)
    store.ctl(target, "backup", "restore", "--from", f"{store.url}/one", "--other-cluster")
    assert missing_keys(target.client, SMALL_KEYS) == missing_keys(target.client, LARGE_KEYS, **LARGE) == 0

    schedule = store.spawn(target, "backup", "schedule", "--to", store.url, "--every", "1s", "--keep", "1", "--metrics", "off")
    lab.cleanup.callback(schedule.kill)
    assert "removed the old backup" in next(line for line in schedule.stderr if re.search("removed|WARN|ERROR", line))
    schedule.terminate()
    schedule.communicate()
    assert schedule.returncode == 0
    assert "complete" in store.ctl(source, "backup", "list", store.url)


def test_the_previous_release_reads_a_downloaded_backup(lab, source, s3, prefix, old_predis):
    store = s3.store(prefix)
    store.ctl(source, "backup", "create", "--to", store.url)
    copy = lab.directory / "copy"
    copy.mkdir()
    for key in s3.keys(prefix):
        s3.client.download_file(BUCKET, key, copy / os.path.basename(key))
    source.binary = old_predis
    assert f"{SMALL_KEYS + LARGE_KEYS} keys" in source.ctl("backup", "verify", copy)


def test_writes_during_an_upload_are_in_the_backup(lab, source, s3, prefix):
    relay = Relay(lab, s3.port)
    store = s3.store(prefix, relay.port)
    fill(source.client, 3 * LARGE_KEYS, **LARGE)
    relay.stall_after(2 * MIB)
    with ThreadPoolExecutor() as pool:
        making = pool.submit(store.ctl, source, "backup", "create", "--to", store.url, "--json")
        relay.wait_stalled()
        fill(source.client, 40, prefix="{large}later", size=50_000)
        relay.restore()
        assert json.loads(making.result())["changes"] > 0
    target = start_node(lab)
    store.ctl(target, "backup", "restore", "--from", store.url, "--other-cluster")
    assert missing_keys(target.client, 40, prefix="{large}later", size=50_000) == 0


def test_errors_name_their_cause(lab, source, s3, prefix, subtests):
    store = s3.store(prefix)
    for url, changes, status, cause in [
        (store.url, {"AWS_SECRET_ACCESS_KEY": "wrong"}, 1, "SignatureDoesNotMatch"),
        (store.url, {"AWS_ACCESS_KEY_ID": "nobody"}, 1, "InvalidAccessKeyId"),
        (store.url, {"AWS_ACCESS_KEY_ID": "reader"}, 1, "AccessDenied"),
        (store.url, {"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, 2, "no AWS credentials"),
        (store.url, {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{lab.port()}"}, 1, "Connection refused"),
        ("s3://absent/x", {}, 1, "NoSuchBucket"),
        ("ftp://host/x", {}, 2, 'scheme "ftp" is not supported'),
    ]:
        with subtests.test(cause):
            assert cause in store.ctl(source, "backup", "create", "--to", url, status=status, **changes)
    assert s3.keys(prefix) == []


def test_the_stores_certificate_is_verified(lab, source, prefix):
    certs, port = lab.directory / "certs", lab.port()
    source.run("certs", "init", "--out", certs, "--host", "127.0.0.1").check_returncode()
    s3 = SeaweedFs(lab, f"-s3.port.https={port}", f"-s3.cert.file={certs}/node.crt", f"-s3.key.file={certs}/node.key")
    store = s3.store(prefix)
    store.variables["AWS_ENDPOINT_URL"] = f"https://127.0.0.1:{port}"
    assert "UnknownIssuer" in store.ctl(source, "backup", "create", "--to", store.url, status=1)
    store.ctl(source, "backup", "create", "--to", store.url, AWS_CA_BUNDLE=f"{certs}/ca.crt")
    store.ctl(source, "backup", "verify", store.url, SSL_CERT_FILE=f"{certs}/ca.crt")


class PodIdentityAgent(BaseHTTPRequestHandler):
    """Hands the admin's keys to the one token that it knows."""

    def do_GET(self):
        keys = {"AccessKeyId": "admin", "SecretAccessKey": SECRET, "Token": "", "Expiration": "2099-01-01T00:00:00Z"}
        is_known = self.headers["Authorization"] == "pod.jwt"
        self.send_response(200 if is_known else 401)
        self.end_headers()
        self.wfile.write(json.dumps(keys if is_known else {}).encode())


def test_a_pod_identity_replaces_keys(lab, source, s3, prefix):
    agent = lab.cleanup.enter_context(HTTPServer(("127.0.0.1", lab.port()), PodIdentityAgent))
    Thread(target=agent.serve_forever, daemon=True).start()
    lab.cleanup.callback(agent.shutdown)
    store, token = s3.store(prefix), lab.directory / "token"
    store.variables = {
        "AWS_ENDPOINT_URL": store.variables["AWS_ENDPOINT_URL"],
        "AWS_CONTAINER_CREDENTIALS_FULL_URI": f"http://127.0.0.1:{agent.server_port}/v1/credentials",
        "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token),
    }
    token.write_text("expired.jwt")
    assert "401 Unauthorized" in store.ctl(source, "backup", "create", "--to", store.url, status=1)
    token.write_text("pod.jwt")
    store.ctl(source, "backup", "create", "--to", store.url)


def test_a_damaged_or_missing_object_is_named_before_anything_is_restored(lab, source, s3, prefix):
    store, target = s3.store(prefix), start_node(lab)
    store.ctl(source, "backup", "create", "--to", store.url)
    where = {"Bucket": BUCKET, "Key": f"{prefix}/partition-00007.pbk"}
    whole = s3.client.get_object(**where)["Body"].read()
    for body, damage in [
        (whole[:99] + bytes([whole[99] ^ 1]) + whole[100:], "fails its checksum"),
        (whole[:-1], "the index says"),
        (b"", "has 0 bytes"),
        (None, "NoSuchKey"),
    ]:
        if body is None:
            s3.client.delete_object(**where)
        else:
            s3.client.put_object(**where, Body=body)
        error = store.ctl(target, "backup", "restore", "--from", store.url, "--other-cluster", status=1)
        assert f"{store.url}/partition-00007.pbk" in error
        assert damage in error
    assert target.client.dbsize() == 0


def stalled_backup(lab, source, s3, prefix):
    relay = Relay(lab, s3.port)
    store = s3.store(prefix, relay.port)
    relay.stall_after(10 * MIB)
    process = store.spawn(source, "backup", "create", "--to", store.url)
    lab.cleanup.callback(process.kill)
    relay.wait_stalled()
    return relay, process


def test_a_signal_removes_the_objects_and_aborts_the_upload(lab, source, s3, prefix):
    relay, process = stalled_backup(lab, source, s3, prefix)
    assert s3.uploads(prefix)
    process.send_signal(signal.SIGINT)
    time.sleep(0.5)
    relay.restore()
    assert "SIGINT: the partial backup was removed" in process.communicate()[1]
    assert s3.keys(prefix) == s3.uploads(prefix) == []


def test_a_short_outage_is_survived(lab, source, s3, prefix):
    relay, process = stalled_backup(lab, source, s3, prefix)
    relay.is_cut = True
    time.sleep(2)
    relay.restore()
    errors = process.communicate()[1]
    assert process.returncode == 0, errors
    s3.store(prefix).ctl(source, "backup", "verify", s3.store(prefix).url)


@pytest.mark.slow
@pytest.mark.parametrize(("is_cut", "cause"), [(True, "broke"), (False, "did not reply in time")])
def test_a_lasting_outage_fails_in_bounded_time(lab, source, s3, prefix, is_cut, cause):
    relay, process = stalled_backup(lab, source, s3, prefix)
    relay.is_cut = is_cut
    errors = process.communicate(timeout=120)[1]
    assert process.returncode == 1
    assert cause in errors
    assert "could not be removed" in errors
    store = s3.store(prefix)
    assert "is not a backup" in store.ctl(source, "backup", "verify", store.url, status=2)
    source.ctl("backup", "create", "--to", lab.directory / "the lease is free")


@pytest.mark.root
@pytest.mark.slow
def test_a_full_store_fails_the_backup(lab, source, prefix):
    full = SeaweedFs(lab, data_dir=lab.small_disk(12).path)
    store = full.store(prefix)
    assert "cannot write" in store.ctl(source, "backup", "create", "--to", store.url, status=1)
    assert f"{prefix}/index.json" not in full.keys(prefix)


@pytest.mark.slow
def test_memory_does_not_grow_with_the_backup(lab, s3, prefix):
    node, store = start_node(lab, "--memory", "1gb"), s3.store(prefix)
    fill(node.client, 10_000, size=50_000)
    for words in (["create", "--to"], ["verify"], ["restore", "--overwrite", "--from"]):
        process = store.spawn(node, "backup", *words, store.url)
        peak_bytes = peak_memory_bytes(process)
        errors = process.communicate()[1]
        assert process.returncode == 0, errors
        print(f"{words[0]}: {peak_bytes // MIB} MiB")
        assert peak_bytes < 160 * MIB


def peak_memory_bytes(process):
    samples = []

    def has_ended():
        with open(f"/proc/{process.pid}/status") as status:
            samples.extend(int(line.split()[1]) * 1024 for line in status if line.startswith("VmHWM"))
        return process.poll() is not None

    wait_until(has_ended, "the command has ended", timeout=240)
    return max(samples)
