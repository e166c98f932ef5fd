"""Installs the libraries that standalone.py and caches.py test, each into its own folder of a cache.

They do not share an environment because they need different versions of their Redis clients. Nothing is installed
outside the cache, and nothing needs root. Delete a library's folder to get its latest version.
"""

import dataclasses
import enum
import json
import os
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Sequence

INSTALL_TIMEOUT_S = 900


class Unavailable(Exception):
    """A library cannot be installed on this machine."""


class Language(enum.Enum):
    """Determines where packages come from: PyPI, npm, or Debian for Ruby and PHP."""

    PYTHON = enum.auto()
    NODE = enum.auto()
    RUBY = enum.auto()
    PHP = enum.auto()


@dataclasses.dataclass(frozen=True)
class Runtime:
    """How to run a source file with an installed library."""

    interpreter: list[str]
    environment: dict[str, str]
    version: str


def install(language: Language, packages: Sequence[str], folder: pathlib.Path) -> Runtime:
    """Installs the packages unless the folder already has them. The first is the one whose version is reported."""
    marker = folder / "packages.json"
    if not marker.exists() or json.loads(marker.read_text()) != list(packages):
        folder.mkdir(parents=True, exist_ok=True)
        print(f"  installing {' '.join(packages)}", flush=True)
        match language:
            case Language.PYTHON:
                run(folder, sys.executable, "-m", "venv", "--without-pip", ".")
                run(folder, sys.executable, "-m", "pip", "--python", "bin/python", "install", "--prefer-binary", *packages)
            case Language.NODE:
                run(folder, "npm", "install", "--no-audit", "--no-fund", "--ignore-scripts", "--prefix", ".", *packages)
            case Language.RUBY | Language.PHP:
                unpack_debian_packages(packages, folder)
        marker.write_text(json.dumps(list(packages)))
    runtimes = {
        Language.PYTHON: python_runtime,
        Language.NODE: node_runtime,
        Language.RUBY: ruby_runtime,
        Language.PHP: php_runtime,
    }
    return runtimes[language](packages[0], folder)


def run(folder: pathlib.Path, *command: str) -> str:
    """Runs an installation step at low priority, and returns its output."""
    if not shutil.which(command[0]):
        raise Unavailable(f"{command[0]} is not installed")
    try:
        done = subprocess.run(
            ["nice", *command], cwd=folder, capture_output=True, text=True, timeout=INSTALL_TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise Unavailable(f"`{' '.join(command)}` timed out") from error
    if done.returncode != 0:
        raise Unavailable(f"`{' '.join(command)}` failed: {done.stderr.strip()[-300:]}")
    return done.stdout


def unpack_debian_packages(packages: Sequence[str], folder: pathlib.Path) -> None:
    """Unpacks the packages, and those of their dependencies that the system lacks, under the folder."""
    plan = run(folder, "apt-get", "install", "--simulate", "--reinstall", "--no-install-recommends", *packages)
    run(folder, "apt-get", "download", *(line.split()[1] for line in plan.splitlines() if line.startswith("Inst ")))
    for archive in sorted(folder.glob("*.deb")):
        run(folder, "dpkg-deb", "--extract", str(archive), ".")


def debian_version(package: str, folder: pathlib.Path) -> str:
    """Returns the upstream version of a package that was unpacked."""
    archive = max(folder.glob(f"{package}_*.deb"))
    return run(folder, "dpkg-deb", "--field", str(archive), "Version").split("+")[0].split("-")[0].strip()


def search_path(folder: pathlib.Path, *patterns: str) -> str:
    """Joins the directories that match the patterns, first those in the folder and then the system's."""
    roots = (folder, pathlib.Path("/"))
    return os.pathsep.join(str(path) for root in roots for pattern in patterns for path in sorted(root.glob(pattern)))


def debian_environment(folder: pathlib.Path) -> dict[str, str]:
    """Returns the variables with which unpacked programs and their shared libraries are found."""
    return {
        "PATH": f"{folder / 'usr/bin'}{os.pathsep}{os.environ['PATH']}",
        "LD_LIBRARY_PATH": search_path(folder, "usr/lib/*-linux-gnu"),
    }


def python_runtime(package: str, folder: pathlib.Path) -> Runtime:
    """Uses the folder's virtual environment."""
    python = str(folder / "bin/python")
    name = package.partition("[")[0]
    version = run(folder, python, "-c", f"import importlib.metadata as m; print(m.version({name!r}))")
    return Runtime([python], {}, version.strip())


def node_runtime(package: str, folder: pathlib.Path) -> Runtime:
    """Uses the system's Node.js with the folder's modules."""
    modules = folder / "node_modules"
    manifest = json.loads((modules / package / "package.json").read_text())
    return Runtime(["node"], {"NODE_PATH": str(modules)}, manifest["version"])


def ruby_runtime(package: str, folder: pathlib.Path) -> Runtime:
    """Points Ruby at the unpacked standard library and gems, because it would look for them only under /usr."""
    libraries = ["usr/lib/ruby/vendor_ruby", "usr/lib/ruby/[0-9]*", "usr/lib/*-linux-gnu/ruby/[0-9]*"]
    gems = ["usr/share/rubygems-integration/*", "usr/lib/*-linux-gnu/rubygems-integration/*", "usr/lib/ruby/gems/*"]
    paths = {"RUBYLIB": search_path(folder, *libraries), "GEM_PATH": search_path(folder, *gems)}
    return Runtime(["ruby"], debian_environment(folder) | paths, debian_version(package, folder))


def php_runtime(package: str, folder: pathlib.Path) -> Runtime:
    """Runs PHP without a php.ini, and loads phpredis and the serializer that it depends on."""

    def first_match(pattern: str) -> str:
        return search_path(folder, pattern).split(os.pathsep)[0]

    interpreter = [first_match("usr/bin/php[0-9]*"), "-n", "-d", f"include_path={search_path(folder, 'usr/share/php')}"]
    for extension in ("igbinary", "redis"):
        interpreter += ["-d", f"extension={first_match(f'usr/lib/php/*/{extension}.so')}"]
    return Runtime(interpreter, debian_environment(folder), debian_version(package, folder))
