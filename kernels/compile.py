"""Prints the PTX of cuda/*.cu. `cargo xtask kernels` runs it: compile.py FOLDER-FOR-THE-COMPILER

NVRTC 12.0 writes PTX that every CUDA 12 driver loads; ptxas then shows that it assembles.
"""

import ctypes
import subprocess
import sys
from pathlib import Path

VERSION = "12.0.140"
SOURCES = Path(__file__).resolve().parent / "cuda"


def install(folder: Path) -> Path:
    if not folder.exists():
        wheels = [f"nvidia-cuda-{name}-cu12=={VERSION}" for name in ("nvrtc", "nvcc")]
        pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", str(folder)]
        subprocess.run(pip + wheels, check=True, stdout=sys.stderr)
    return folder / "nvidia"


def compile_all(libraries: Path) -> bytes:
    ctypes.CDLL(str(next(libraries.glob("libnvrtc-builtins.so*"))))
    nvrtc = ctypes.CDLL(str(libraries / "libnvrtc.so.12"))
    program = ctypes.c_void_p()

    def read(what: str) -> bytes:
        size = ctypes.c_size_t()
        getattr(nvrtc, f"nvrtcGet{what}Size")(program, ctypes.byref(size))
        text = ctypes.create_string_buffer(size.value)
        getattr(nvrtc, f"nvrtcGet{what}")(program, text)
        return text.value

    source = "".join(f'#include "{path.name}"\n' for path in sorted(SOURCES.glob("*.cu")))
    nvrtc.nvrtcCreateProgram(ctypes.byref(program), source.encode(), b"kernels.cu", 0, None, None)
    options = [b"--gpu-architecture=compute_75", b"--std=c++17", f"--include-path={SOURCES}".encode()]
    if nvrtc.nvrtcCompileProgram(program, len(options), (ctypes.c_char_p * len(options))(*options)):
        sys.exit(read("ProgramLog").decode())
    return b"".join(b" ".join(line.split()) + b"\n" for line in read("PTX").splitlines() if line.strip())


def main() -> None:
    tools = install(Path(sys.argv[1]) / VERSION)
    ptx = compile_all(tools / "cuda_nvrtc/lib")
    (tools / "kernels.ptx").write_bytes(ptx)
    for architecture in ("sm_75", "sm_90"):
        flags = ["--warn-on-spills", "--warn-on-local-memory-usage", "--warning-as-error", f"--gpu-name={architecture}"]
        subprocess.run(["cuda_nvcc/bin/ptxas", *flags, "kernels.ptx"], check=True, cwd=tools)
    sys.stdout.buffer.write(ptx)


main()
