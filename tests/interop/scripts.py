"""Runs a function of the shell scripts, and reports each result that it prints (see checks.sh) as a check."""

import re
import subprocess
from pathlib import Path

import pytest

SECTIONS = Path(__file__).with_name("sections.sh")
TIMEOUT_SECONDS = 3600
RESULT = re.compile(r"^(ok    |FAIL  )(.*)\n((?:      .*\n)*)", re.MULTILINE)


def execute(arguments, log):
    """Returns why the script ended abnormally, or None.

    The output goes to a file, because a background process would keep a pipe open after the script has died.
    """
    with log.open("w") as output:
        shell = subprocess.Popen(["bash", SECTIONS, *arguments], stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        code = shell.wait(TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        return f"did not finish in {TIMEOUT_SECONDS} s"
    finally:
        # Unlike SIGKILL, this lets the script delete its network namespaces.
        shell.terminate()
        shell.wait()
    return f"exited with {code}" if code else None


def run_script(arguments, log, check):
    """Fails the test if a check fails, if the script dies, or if it reports no checks."""
    problem = execute(arguments, log)
    output = log.read_text(errors="replace")
    results = RESULT.findall(output)
    failed = 0
    for outcome, name, details in results:
        with check(name):
            if outcome.startswith("FAIL"):
                failed += 1
                pytest.fail(f"{name}\n{details}", pytrace=False)
    print(output)

    if not problem and not results:
        problem = "reported no checks"
    # The script counts too, which reveals an early `exit 0`, and a result that other output has garbled.
    totals = f"{len(results) - failed} passed, {failed} failed"
    if not problem and totals not in output.splitlines():
        problem = f"did not confirm the totals: {totals}"
    if problem:
        pytest.fail("\n".join([f"{' '.join(arguments)} {problem}", *output.splitlines()[-20:]]), pytrace=False)
