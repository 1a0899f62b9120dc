"""Finds the program, and runs `gregor test --serve`."""

import contextlib
import json
import os
import selectors
import shutil
import subprocess
import tempfile
import weakref
from importlib import metadata
from pathlib import Path
from typing import Any

#: The seconds that a cluster has to start, and to stop.
PROCESS_TIMEOUT = 120

#: A forked child must not keep these open: a cluster would outlive this process, or stay locked after its test.
closed_on_fork: "weakref.WeakSet[Any]" = weakref.WeakSet()


def _close_in_child() -> None:
    for file in list(closed_on_fork):
        file.close()


os.register_at_fork(after_in_child=_close_in_child)


class GregorError(Exception):
    """The cluster did not start, or the control API returned an error."""

    def __init__(self, message: str, status: int | None = None):
        super().__init__(message)
        #: The HTTP status, if the control API responded: 504 after a timeout.
        self.status = status


def find_program() -> str:
    """Returns the path of gregor: $GREGOR, or the program of this package, or the one on the PATH."""
    if name := os.environ.get("GREGOR"):
        if not (path := shutil.which(name)):
            raise GregorError(f"GREGOR is {name}, which is not an executable file")
        return path
    if not (path := _packaged_program() or shutil.which("gregor")):
        raise GregorError("gregor was not found: set GREGOR to its path, or add its directory to the PATH")
    return path


def _packaged_program() -> str | None:
    try:
        files = metadata.files("gregor-testkit") or []
    except metadata.PackageNotFoundError:
        return None
    paths = [file.locate() for file in files if file.name == "gregor"]
    # `pip install --target` moves the program after it has recorded the path.
    paths.append(Path(__file__).parents[1] / "bin/gregor")
    return next((os.path.normpath(path) for path in paths if os.path.isfile(path)), None)


def serve(arguments: list[str]) -> tuple[subprocess.Popen[bytes], dict[str, Any]]:
    """Starts a cluster, and returns its process and its description. The cluster stops when its stdin closes."""
    command = [find_program(), "test", "--serve", *arguments]
    with tempfile.TemporaryFile() as errors:
        # In a session of its own, the cluster outlasts a Ctrl-C until the fixtures have closed their clients.
        process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, start_new_session=True
        )
        assert process.stdout
        closed_on_fork.add(process.stdin)
        try:
            with selectors.DefaultSelector() as selector:
                selector.register(process.stdout, selectors.EVENT_READ)
                is_readable = bool(selector.select(PROCESS_TIMEOUT))
            return process, json.loads(process.stdout.readline() if is_readable else "")
        except BaseException as error:
            stop(process)
            if not isinstance(error, ValueError):
                raise
        errors.seek(0)
        message = errors.read().decode(errors="replace").strip()
        outcome = f"exited with {process.returncode}" if is_readable else f"was not ready after {PROCESS_TIMEOUT} s"
        raise GregorError(f"`{' '.join(command)}` {outcome}: {message}")


def stop(process: subprocess.Popen[bytes]) -> None:
    """Stops a cluster, and waits until its nodes and its data are gone."""
    assert process.stdin and process.stdout
    # Closing stdin is not enough if native code has forked this process.
    with process.stdout:
        for end, timeout in (process.stdin.close, 10), (process.terminate, PROCESS_TIMEOUT), (process.kill, None):
            end()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(timeout)
                return
