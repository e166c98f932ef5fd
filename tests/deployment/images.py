"""Builds the images of a deployment on Docker without pulling or compiling anything."""

import os
import re
import shutil
import tempfile
from contextlib import ExitStack
from pathlib import Path

from harness.tools import REPOSITORY, require_program

from .customer import call

# The documented `docker build` must work without BuildKit.
LEGACY_BUILDER = {"DOCKER_BUILDKIT": "0"}

COMMIT = "3f9c2a71" * 5


def has_image(tag):
    return call("docker", "image", "inspect", tag, codes=()).returncode == 0


def build(stack, context, tag, *flags):
    """Builds an image, which is removed when `stack` closes."""
    output = call("docker", "build", "--force-rm", "--tag", tag, *flags, context, env={**os.environ, **LEGACY_BUILDER}).stdout
    # Each stage before the last leaves an image without a tag.
    layers = set(re.findall(r"^ ---> (\w{12})$", output, re.MULTILINE))
    for stage in layers & set(call("docker", "images", "--quiet", "--filter", "dangling=true").stdout.split()):
        stack.callback(call, "docker", "rmi", stage, codes=())
    stack.callback(call, "docker", "rmi", tag, codes=())


def pack(stack, tag, programs, instructions, files):
    """Builds an image from installed programs and their libraries. `files` maps more of its paths to local files."""
    with tempfile.TemporaryDirectory() as context:
        copies = files | {f"/usr/bin/{name}": require_program(name) for name in programs}
        for path in list(copies.values()):
            copies |= {library: library for library in re.findall(r"(?<=\s)/\S+", call("ldd", path, codes=()).stdout)}
        for inside, local in copies.items():
            target = Path(context, "root", inside.lstrip("/"))
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(local, target)
        Path(context, "empty", "prometheus").mkdir(parents=True)
        Path(context, "Dockerfile").write_text(f"FROM scratch\nCOPY root /\n{instructions}\n")
        build(stack, Path(context), tag)


def provide_monitoring_images(stack, compose_file):
    """Tags local images in place of those that the engine lacks: the installed Prometheus, and a stand-in for Grafana."""
    prometheus, grafana = (re.findall(rf"image: ({owner}/\S+)", compose_file)[0] for owner in ("prom", "grafana"))
    if not has_image(prometheus):
        instructions = 'COPY --chown=65534 empty /\nUSER 65534\nWORKDIR /prometheus\nENTRYPOINT ["/usr/bin/prometheus"]'
        pack(stack, prometheus, ["prometheus"], instructions, {})
    if not has_image(grafana):
        script = {"/grafana.pl": Path(__file__).with_name("grafana_stand_in.pl")}
        pack(stack, grafana, ["perl"], 'STOPSIGNAL SIGKILL\nCMD ["/usr/bin/perl", "/grafana.pl"]', script)


def copy_build_context(context):
    """Copies the files of the source tree that the image's build needs besides the Rust code."""
    (context / "deploy").mkdir()
    for name in ("Dockerfile", ".dockerignore", "LICENSE", "NOTICE", "deploy/rootfs.sh"):
        shutil.copy(REPOSITORY / name, context / name)


def build_prebuilt(stack, predis, tag, instructions=""):
    """Builds the Predis image from an existing binary, as the Dockerfile describes. `instructions` are appended to that."""
    with tempfile.TemporaryDirectory() as folder:
        context = Path(folder)
        copy_build_context(context)
        (context / "Dockerfile").write_text((REPOSITORY / "Dockerfile").read_text() + instructions)
        call(REPOSITORY / "deploy/rootfs.sh", predis, context / "target/rootfs")
        build(stack, context, tag, "--build-arg", "ROOTFS=prebuilt")


def build_from_source(stack, predis, tag):
    """Runs the Dockerfile's default path on a toolchain image whose `cargo` copies `predis` instead of compiling it."""
    with tempfile.TemporaryDirectory() as folder:
        context = Path(folder)
        cargo = context / "cargo"
        # The build fails unless the argument reaches cargo.
        cargo.write_text(f'#!/usr/bin/bash\n[ "$SOURCE_COMMIT" = {COMMIT} ] && install -D /predis target/dist/predis\n')
        cargo.chmod(0o755)
        libc = Path(re.findall(r"/\S+/libc\.so\S*", call("ldd", predis).stdout)[0]).parent
        same_path = ["/bin/sh", "/bin/bash", "/bin/cat", "/bin/grep", "/bin/sed", "/etc/ssl/certs/ca-certificates.crt"]
        same_path += [str(libc / name) for name in ("libdl.so.2", "libpthread.so.0", "librt.so.1")]
        files = {path: path for path in same_path} | {"/usr/bin/cargo": str(cargo), "/predis": predis}
        programs = "bash chmod cp dirname env grep install ldd ln mkdir sort strip timeout".split()
        with ExitStack() as toolchain:
            pack(toolchain, "predis-toolchain:stand-in", programs, "", files)
            copy_build_context(context)
            arguments = ["--build-arg", "RUST_IMAGE=predis-toolchain:stand-in", "--build-arg", f"SOURCE_COMMIT={COMMIT}"]
            build(stack, context, tag, *arguments)
