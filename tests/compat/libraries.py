"""Installs libraries into the cache, without root. Each set has its own folder, because they need different Redis clients.

`python`, `node`, `go`, `ruby` and `php` return the command that runs a source file with the given packages.
"""

import fcntl
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from harness.tools import CACHE, require_program


def python(packages):
    """Without packages, uses the environment of the tests."""
    return [install_once(install_from_pypi, packages) / "bin/python" if packages else sys.executable]


def node(packages):
    program = require_program("node")
    return ["env", f"NODE_PATH={install_once(install_from_npm, packages)}/node_modules", program]


def go(packages):
    return [require_program("go"), "-C", install_once(install_go_modules, packages), "run"]


def ruby(packages):
    """Points Ruby at the unpacked standard library and gems, because it would look for them only under /usr."""
    folder = install_once(unpack_from_debian, packages)
    libraries = ["usr/lib/ruby/vendor_ruby", "usr/lib/ruby/[0-9]*", "usr/lib/*-linux-gnu/ruby/[0-9]*"]
    gems = ["usr/share/rubygems-integration/*", "usr/lib/*-linux-gnu/rubygems-integration/*", "usr/lib/ruby/gems/*"]
    variables = [f"RUBYLIB={search_path(folder, *libraries)}", f"GEM_PATH={search_path(folder, *gems)}"]
    return ["env", *debian_variables(folder), *variables, "ruby"]


def php(packages):
    """Runs PHP without a php.ini, and loads phpredis and the serializer that it depends on."""
    folder = install_once(unpack_from_debian, packages)
    command = [find(folder, "usr/bin/php[0-9]*")[0], "-n", "-d", f"include_path={search_path(folder, 'usr/share/php')}"]
    for extension in ("igbinary", "redis"):
        command += ["-d", f"extension={find(folder, f'usr/lib/php/*/{extension}.so')[0]}"]
    return ["env", *debian_variables(folder), *command]


def install_once(install, packages):
    folder = CACHE / re.sub(r"[^\w.]+", "-", " ".join(packages))
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (folder / "installed").exists():
            install(folder, packages)
            (folder / "installed").touch()
    return folder


def install_from_pypi(folder, packages):
    subprocess.check_call([sys.executable, "-m", "venv", "--without-pip", folder])
    subprocess.check_call([sys.executable, "-m", "pip", "--python", folder, "install", "--quiet", "--prefer-binary", *packages])


def install_from_npm(folder, packages):
    flags = ["--no-audit", "--no-fund", "--ignore-scripts", "--prefix", folder]
    subprocess.check_call([require_program("npm"), "install", *flags, *packages])


def install_go_modules(folder, packages):
    (folder / "go.mod").write_text("module app\n")
    subprocess.check_call([require_program("go"), "-C", folder, "get", *packages])


def unpack_from_debian(folder, packages):
    """Unpacks the packages, and those of their dependencies that the system lacks."""
    apt = require_program("apt-get")
    simulate = [apt, "install", "--simulate", "--reinstall", "--no-install-recommends", *packages]
    plan = subprocess.run(simulate, capture_output=True, text=True, check=False)
    if plan.returncode:
        pytest.skip(f"needs the package lists of Debian 12 (`apt-get update`): {plan.stderr.strip()}")
    subprocess.check_call([apt, "download", *re.findall(r"^Inst (\S+)", plan.stdout, re.MULTILINE)], cwd=folder)
    for archive in sorted(folder.glob("*.deb")):
        subprocess.check_call(["dpkg-deb", "--extract", archive, folder])


def debian_variables(folder):
    return [f"PATH={folder}/usr/bin:{os.environ['PATH']}", f"LD_LIBRARY_PATH={search_path(folder, 'usr/lib/*-linux-gnu')}"]


def find(folder, *patterns):
    """Returns the matching paths, first those in the folder and then the system's."""
    return [str(path) for root in (folder, Path("/")) for pattern in patterns for path in sorted(root.glob(pattern))]


def search_path(folder, *patterns):
    return ":".join(find(folder, *patterns))
