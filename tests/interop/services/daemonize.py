"""`daemonize.py FILE COMMAND..` starts a daemon, appends its process id to FILE, and then becomes the command.

The daemon is an orphan in a session of its own, and ignores SIGTERM, so signals to the command's group do not end it.
"""

import os
import signal
import subprocess
import sys

if child := os.fork():
    os.waitpid(child, 0)
    os.execvp(sys.argv[2], sys.argv[2:])
signal.signal(signal.SIGTERM, signal.SIG_IGN)
daemon = subprocess.Popen(["sleep", "600"], start_new_session=True)
with open(sys.argv[1], "a") as file:
    print(daemon.pid, file=file)
