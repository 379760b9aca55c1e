"""Runs its arguments as a command, and adopts the processes that detach from it, as PostgreSQL does.

Their CPU time then counts as the command's, and none outlives it. SIGINT is passed on, and SIGTERM kills the command.
The file runs as a script in any folder, so it imports only the standard library.
"""

import contextlib
import ctypes
import os
import signal
import sys
from collections import defaultdict

# From <linux/prctl.h>.
PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
# Fields of /proc/PID/stat, counted after the name: ppid, and utime to cstime.
PARENT = 1
CPU_TICKS = slice(11, 15)


def process_tree(root: int) -> dict[int, float]:
    """Returns a process and its descendants, each with its CPU seconds and those of its ended children."""
    children: dict[int, list[int]] = defaultdict(list)
    ticks: dict[int, int] = {}
    for pid in (int(name) for name in os.listdir("/proc") if name.isdecimal()):
        # A process may end at any time.
        with contextlib.suppress(OSError, IndexError), open(f"/proc/{pid}/stat", "rb", buffering=0) as stat:
            fields = stat.read().rpartition(b")")[2].split()
            children[int(fields[PARENT])].append(pid)
            ticks[pid] = sum(map(int, fields[CPU_TICKS]))

    tree = {}
    pending = [root]
    while pending:
        pid = pending.pop()
        tree[pid] = ticks.get(pid, 0) / os.sysconf("SC_CLK_TCK")
        pending += children.pop(pid, [])
    return tree


def send(pid: int, number: int) -> None:
    """Sends a signal to a process, or to a group if `pid` is negative, unless it has ended."""
    with contextlib.suppress(ProcessLookupError, PermissionError):
        os.kill(pid, number)


def kill_descendants(*_: object) -> None:
    """Kills everything that the command has left running."""
    for pid in process_tree(os.getpid()).keys() - {os.getpid()}:
        send(pid, signal.SIGKILL)


def main(cleanup_seconds: float, command: list[str]) -> int:
    """Returns the command's exit code as a shell would, once all its processes have ended."""
    libc = ctypes.CDLL(None, use_errno=True)
    for option, value in ((PR_SET_CHILD_SUBREAPER, 1), (PR_SET_PDEATHSIG, signal.SIGTERM)):
        if libc.prctl(option, ctypes.c_ulong(value)):
            raise OSError(ctypes.get_errno(), "prctl failed")

    # A signal that arrived before its handler would leave the command running.
    handled = [signal.SIGINT, signal.SIGTERM]
    signal.pthread_sigmask(signal.SIG_BLOCK, handled)
    # Python ignores the last two signals, and a shell ignores the first in a background job.
    restored = [signal.SIGINT, signal.SIGPIPE, signal.SIGXFSZ]
    child = os.posix_spawnp(command[0], command, os.environ, setpgroup=0, setsigmask=[], setsigdef=restored)

    def interrupt(*_: object) -> None:
        send(-child, signal.SIGINT)
        signal.setitimer(signal.ITIMER_REAL, cleanup_seconds, 1)

    signal.signal(signal.SIGINT, interrupt)
    signal.signal(signal.SIGTERM, lambda *_: send(-child, signal.SIGKILL))
    signal.signal(signal.SIGALRM, kill_descendants)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, handled)

    pid, status = os.wait()
    while pid != child:
        pid, status = os.wait()

    signal.setitimer(signal.ITIMER_REAL, cleanup_seconds, 1)
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    signal.setitimer(signal.ITIMER_REAL, 0)

    code = os.waitstatus_to_exitcode(status)
    return code if code >= 0 else 128 - code


if __name__ == "__main__":
    try:
        sys.exit(main(float(sys.argv[1]), sys.argv[2:]))
    except OSError as error:
        sys.exit(f"cannot run {sys.argv[2]}: {error}")
