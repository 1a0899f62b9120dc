"""Builds the file system of the container image in a directory, without a container engine."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from processes import run

ROOT = Path(__file__).resolve().parents[2]


def copy_program(source, root, target):
    """Copies a program of this host with its shared libraries."""
    libraries = re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", source], capture_output=True, text=True).stdout)
    for path, copy in [(source, target), *zip(libraries, libraries)]:
        (root / copy[1:]).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, root / copy[1:])
    # Without the host's cache, the loader misses a library outside its own directories, such as that of a second GCC.
    shutil.copy("/etc/ld.so.cache", root / "etc/ld.so.cache")


def create_base(root):
    """Creates the file system that stands in for Alpine, with the BusyBox of this host."""
    for name in "bin", "sbin", "usr/bin", "usr/sbin", "etc", "proc", "dev", "tmp":
        (root / name).mkdir(parents=True)
    (root / "tmp").chmod(0o1777)
    copy_program(shutil.which("busybox"), root, "/bin/busybox")
    for applet in set(run("busybox", "--list").split()) - {"busybox"}:
        (root / "bin" / applet).symlink_to("busybox")


class Image:
    """The file system and the settings that the last stage of the Dockerfile results in."""

    def __init__(self, gregor, root):
        self.root, self.environment, self.volumes = root, {}, []
        create_base(root)
        stage = (ROOT / "packaging/docker/Dockerfile").read_text().rsplit("\nFROM ", 1)[1]
        for line in stage.splitlines()[1:]:
            self.carry_out(gregor, line.split())

    def carry_out(self, gregor, words):
        match words:
            case [] | ["#", *_] | ["EXPOSE", *_]:
                pass
            case ["RUN", "apk", "add", "--no-cache", program]:
                copy_program(shutil.which(program), self.root, f"/bin/{program}")
            case ["RUN", *command]:
                script = 'mount -t proc proc "$0/proc" && exec chroot "$0" /bin/sh -c "$1"'
                run("unshare", "--mount", "sh", "-c", script, self.root, " ".join(command))
            case ["COPY", "--from=build", "/usr/bin/gregor", target]:
                copy_program(gregor, self.root, target)
            case ["COPY", source, target]:
                shutil.copytree(ROOT / source, self.root / target[1:])
            case ["ENV", *pairs]:
                self.environment.update(pair.split("=", 1) for pair in pairs)
            case ["USER", user]:
                self.user = user
            case ["VOLUME", path]:
                self.volumes.append(path)
            case ["HEALTHCHECK", *rest]:
                self.health_check = json.loads(" ".join(rest[rest.index("CMD") + 1 :]))
            case ["CMD", *command]:
                self.command = json.loads(" ".join(command))
            case _:
                pytest.fail(f"this test cannot carry out {words}")
