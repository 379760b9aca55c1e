"""Runs the build and the parts of all selected tiers from one queue."""

from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor

from testing.suite import command
from testing.suite.runner import Part, Result, run_part


def run_parts(
    parts: Sequence[Part], jobs: int, build: Callable[[], None], on_result: Callable[[Result], None]
) -> list[Result]:
    """Starts the parts in order, `jobs` at a time, and then those that run alone. A failed part stops nothing."""

    def run(part: Part) -> Result:
        result = run_part(part)
        # An interrupted script may exit with 0 before it has finished.
        if not command.interrupted.is_set():
            on_result(result)
        return result

    together = [part for part in parts if not part.alone]
    during_build = [part for part in together if part.static and not part.compiles]
    after_build = [part for part in together if part not in during_build]

    # Cargo locks the target folder. A part that waited for that lock in the main pool would waste one of the jobs.
    with ThreadPoolExecutor(jobs) as pool, ThreadPoolExecutor(1) as compiler:
        try:
            futures = [pool.submit(run, part) for part in during_build]
            build()
            futures += [(compiler if part.compiles else pool).submit(run, part) for part in after_build]

            results = [future.result() for future in futures]
            return results + [pool.submit(run, part).result() for part in parts if part.alone]
        except BaseException:
            pool.shutdown(wait=False, cancel_futures=True)
            compiler.shutdown(wait=False, cancel_futures=True)
            command.interrupt_all()
            raise
