"""A JVM that runs one class of tests after the other. shim/Runner.java is the other side."""

import contextlib
import os
import queue
import shutil
import signal
import subprocess
import tempfile
import threading
import time

from results import Result
from suite import CLASSES, HERE, JAVA, class_path

# The longest time for one variant of a test. Most tests have a shorter limit of their own.
VARIANT_SECONDS_MAX = 300
ERROR_LENGTH_MAX = 2000


class Worker:
    """Starts its JVM when it needs one. `server` is 'gregor' or 'kafka'."""

    def __init__(self, server, build, logs, alone):
        self.server = server
        self.build = build
        self.logs = logs
        self.alone = alone
        self.process = None

    def start(self):
        # The tests create files in the working directory too.
        self.directory = tempfile.mkdtemp(prefix="conformance-")
        self.log = open(f"{self.directory}/log", "a+b")
        options = [
            "-Xms256m",
            "-Xmx1500m",
            "-XX:+UnlockDiagnosticVMOptions",
            "-XX:-BytecodeVerificationRemote",
            "--add-opens=java.base/java.lang=ALL-UNNAMED",
            "-Djava.net.preferIPv4Stack=true",
            f"-Djava.io.tmpdir={self.directory}",
            f"-Dlog4j2.configurationFile={HERE / 'log4j2.properties'}",
        ]
        self.process = subprocess.Popen(
            [*JAVA, *options, "-cp", class_path(CLASSES / self.server), "shim.Runner"],
            cwd=self.directory,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self.log,
            text=True,
            errors="replace",
            start_new_session=True,
        )
        self.events = queue.SimpleQueue()
        threading.Thread(target=read_events, args=(self.process.stdout, self.events), daemon=True).start()

    def stop(self):
        """Kills the JVM and its nodes, and deletes their files."""
        process, self.process = self.process, None
        if process is None:
            return
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)

    def run(self, tests):
        """Runs tests of one class, and yields the result of each."""
        remaining = {test.method: test for test in tests}
        while remaining:
            has_failed = False
            for result in self.run_until_exit(remaining):
                has_failed |= bool(result.error)
                yield result
            # A test that fails may leave threads and system properties behind.
            if has_failed:
                self.stop()

    def run_until_exit(self, remaining):
        """Removes each test that has a result. If the JVM exits or hangs, the running test fails and the others remain."""
        if self.process is None:
            self.start()
        tests = dict(remaining)
        running = next(iter(tests))
        print(tests[running].java_class, *tests, file=self.process.stdin, flush=True)

        start = time.monotonic()
        while True:
            match self.next_event():
                case ["started", method]:
                    running = method
                case ["finished", method, nodes, error]:
                    remaining.pop(method, None)
                    yield self.result(tests[method], error, int(nodes), start)
                    start = time.monotonic()
                case ["aborted", error]:
                    remaining.pop(running, None)
                    yield self.result(tests[running], error, 0, start)
                    return
                case ["done"]:
                    return

    def next_event(self):
        try:
            return self.events.get(timeout=VARIANT_SECONDS_MAX)
        except queue.Empty:
            return ["aborted", f"the test did not end within {VARIANT_SECONDS_MAX} s"]

    def result(self, test, error, nodes, start):
        """Returns the result, and keeps the output of the JVM and the nodes if the test has failed."""
        if self.server == "gregor" and nodes == 0 and not error:
            error = "no gregor node started"

        kept = self.logs / f"{test.name}.log"
        if error:
            self.log.seek(0)
            kept.write_bytes(self.log.read())
        self.log.truncate(0)

        seconds = round(time.monotonic() - start, 1)
        return Result(test.name, error[:ERROR_LENGTH_MAX], nodes, seconds, self.alone, self.build)


def read_events(output, events):
    for line in output:
        events.put(line.rstrip("\n").split("\t"))
    events.put(["aborted", "the JVM exited"])
