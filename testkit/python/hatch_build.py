"""Puts the programs in the directory GREGOR_PROGRAMS into the wheel. Without the variable, it has only the library."""

import os
from pathlib import Path

from elftools.elf.elffile import ELFFile
from hatchling.builders.hooks.plugin.interface import BuildHookInterface

ARCHITECTURES = {"EM_X86_64": "x86_64", "EM_AARCH64": "aarch64"}
#: The parts of the C runtime, which every manylinux system has (PEP 599).
SYSTEM_LIBRARIES = {
    "ld-linux-x86-64.so.2", "ld-linux-aarch64.so.1", "libc.so.6", "libdl.so.2", "libgcc_s.so.1", "libm.so.6",
    "libpthread.so.0", "librt.so.1",
}
#: The oldest glibc for which pip knows a tag on both architectures.
OLDEST_GLIBC = "2.17"
#: The releases of glibc that introduced the symbol versions without a number.
NAMED_VERSIONS = {"ABI_DT_RELR": "2.36"}


def platform_tag(programs):
    """Returns the tag of PEP 600 for what the programs link, whichever machine builds the wheel."""
    architectures, libraries, symbol_versions = set(), set(), set()
    for program in programs:
        with program.open("rb") as file:
            elf = ELFFile(file)
            architectures.add(ARCHITECTURES[elf["e_machine"]])
            for section in elf.iter_sections("SHT_DYNAMIC"):
                libraries.update(tag.needed for tag in section.iter_tags("DT_NEEDED"))
            for section in elf.iter_sections("SHT_GNU_verneed"):
                symbol_versions.update(version.name for _, versions in section.iter_versions() for version in versions)
    [architecture] = architectures
    if not libraries <= SYSTEM_LIBRARIES:
        # This tag promises nothing about another machine.
        return f"linux_{architecture}"
    needed = [name.removeprefix("GLIBC_") for name in symbol_versions if name.startswith("GLIBC_")]
    minor = max(int(NAMED_VERSIONS.get(version, version).split(".")[1]) for version in [OLDEST_GLIBC, *needed])
    return f"manylinux_2_{minor}_{architecture}"


class ProgramHook(BuildHookInterface):
    def initialize(self, version, build_data):
        if not (directory := os.environ.get("GREGOR_PROGRAMS")):
            return
        if not (os.path.isabs(directory) and Path(directory, "gregor").is_file()):
            raise ValueError(f"GREGOR_PROGRAMS is {directory}: set it to the absolute path of a directory with gregor")
        programs = [path for name in ("gregor", "gregor-sim") if (path := Path(directory, name)).is_file()]
        build_data["shared_scripts"] = {str(program): program.name for program in programs}
        build_data["pure_python"] = False
        build_data["tag"] = f"py3-none-{platform_tag(programs)}"
