"""Puts the program that GREGOR_PROGRAM names into the wheel. Without the variable, the wheel has only the library."""

import os
import re
import sysconfig

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class ProgramHook(BuildHookInterface):
    def initialize(self, version, build_data):
        if not (program := os.environ.get("GREGOR_PROGRAM")):
            return
        if not (os.path.isabs(program) and os.path.isfile(program)):
            raise ValueError(f"GREGOR_PROGRAM is {program}: set it to the absolute path of a gregor program")
        build_data["shared_scripts"] = {program: "gregor"}
        build_data["pure_python"] = False
        build_data["tag"] = "py3-none-" + re.sub(r"[-.]", "_", sysconfig.get_platform())
