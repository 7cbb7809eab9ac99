"""Writes the wheel `hark-server`, and prints its path. deploy/package runs this script.

Build backends expect to compile the program, or else tag the wheel for every platform. The format is specified at
https://packaging.python.org/en/latest/specifications/binary-distribution-format/.
"""

import argparse
import base64
import hashlib
import stat
from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile, ZipInfo

HERE = Path(__file__).parent

# The wheel is for machines without Hark's toolchain, so it accepts the Python of Debian 12.
METADATA = """\
Metadata-Version: 2.4
Name: hark-server
Version: {version}
Summary: The program of Hark, a publish/subscribe system, and a broker for tests
License-Expression: Apache-2.0
License-File: LICENSE
License-File: THIRD-PARTY-LICENSES
Classifier: Framework :: Pytest
Classifier: Typing :: Typed
Requires-Python: >=3.11
"""
WHEEL = "Wheel-Version: 1.0\nGenerator: hark\nRoot-Is-Purelib: false\nTag: {tag}\n"
ENTRY_POINTS = "[pytest11]\nhark_server = hark_server.pytest_plugin\n"


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--version", required=True)
    parser.add_argument("--platform", required=True, help="as in manylinux_2_28_x86_64")
    for option in "--program", "--licenses", "--to":
        parser.add_argument(option, type=Path, required=True)
    arguments = parser.parse_args()

    name = f"hark_server-{arguments.version}"
    tag = f"py3-none-{arguments.platform}"
    info = f"{name}.dist-info"
    program = f"{name}.data/scripts/hark"
    files = {f"hark_server/{it.name}": it.read_bytes() for it in sorted(HERE.glob("hark_server/*.*"))}
    files |= {
        "hark_server/temporary-node": (HERE.parent / "temporary-node").read_bytes(),
        program: arguments.program.read_bytes(),
        f"{info}/licenses/LICENSE": (HERE.parents[1] / "LICENSE").read_bytes(),
        f"{info}/licenses/THIRD-PARTY-LICENSES": arguments.licenses.read_bytes(),
        f"{info}/METADATA": METADATA.format(version=arguments.version).encode(),
        f"{info}/WHEEL": WHEEL.format(tag=tag).encode(),
        f"{info}/entry_points.txt": ENTRY_POINTS.encode(),
    }
    files[f"{info}/RECORD"] = f"{''.join(record_line(*it) for it in files.items())}{info}/RECORD,,\n".encode()

    wheel = arguments.to / f"{name}-{tag}.whl"
    with ZipFile(wheel, "w") as archive:
        for path, content in files.items():
            entry = ZipInfo(path)
            entry.external_attr = (stat.S_IFREG | (0o755 if path == program else 0o644)) << 16
            archive.writestr(entry, content, ZIP_DEFLATED)
    print(wheel)


def record_line(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=")
    return f"{path},sha256={digest.decode()},{len(content)}\n"


if __name__ == "__main__":
    main()
