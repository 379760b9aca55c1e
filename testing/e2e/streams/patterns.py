"""Runs the client libraries' examples while clients and server are killed, and compares the sinks with the source.

The programs are the examples that the documentation prints. In each of HW_CASES rounds every client and the server
is killed once, at a moment drawn from HW_SEED. Then all are killed inside of a commit, which fails once and goes
through once: so twins that break a pattern are sure to be caught, and the patterns sure to have been tried there.
"""

# suite: part=patterns full

import os
import random
import sys
import time

from testing.e2e.libraries.programs import install, python, rust, typescript

if __name__ == "__main__":
    install()  # the next imports need the installed packages

from testing.e2e.libraries.shop import opened
from testing.e2e.libraries.sink import GATE, Printer, Sink
from testing.support.waiting import wait_until

# What the judge must find of each twin.
TWINS = {"twin_checkpoint_first": "missing", "twin_without_key": "surplus", "twin_not_whole": "torn"}
# More rows than one message holds.
LARGE = 500
AT_THE_GATE = f"FROM pg_locks WHERE locktype = 'advisory' AND objid = {GATE} AND NOT granted;"


def clients_of(shop):
    """Each example in each language, and the twins."""
    for command in (rust, python):
        example = lambda name: (shop, f"{command.__name__}_{name}", command(name))
        yield Printer(*example("follow"))
        yield Sink(*example("atomic"), whole=True)
        yield Sink(*example("idempotent"), keyed=True)
        yield Sink(*example("staged"), keyed=True)
        yield Sink(*example("reconciled"))
    yield Printer(shop, "typescript_follow", typescript("follow"))
    yield Sink(shop, "typescript_atomic", typescript("atomic"), whole=True)
    early = {"    consumer.commit(batch)\n": "", "in consumer:\n": "in consumer:\n    consumer.commit(batch)\n"}
    yield Sink(shop, "twin_checkpoint_first", broken("idempotent", early), keyed=True)
    yield Sink(shop, "twin_without_key", rust("idempotent"))
    yield Sink(shop, "twin_not_whole", broken("atomic", {", whole_transactions=True": ""}), whole=True)


def broken(example, edits):
    """The command of an example with a mistake in it."""
    interpreter, path = python(example)
    text = path.read_text()
    for old, new in edits.items():
        text = text.replace(old, new)
    return [interpreter, "-c", text]


def catch_up(shop, clients, rows=1):
    """Pays, and waits until all have that."""
    last = shop.pay(rows)
    for client in clients:
        wait_until(f"{client.name} has payment {last}", lambda: client.has(last))


def kill_at_random(shop, clients, rng):
    """Payments go with the kills and not with the clock, so a slow machine has no more to do."""
    shuffled = lambda *items: rng.sample(items, len(items))
    sizes = shuffled(LARGE, *rng.choices([1, 5, 20], k=len(clients)))
    for victim, rows in zip(shuffled(shop.server, *clients), sizes):
        catch_up(shop, clients if victim is shop.server else [victim])  # so it is at work when it dies
        shop.pay(rows)
        time.sleep(rng.expovariate(30))
        victim.kill()
        victim.start()
    catch_up(shop, clients)


def kill_in_commit(shop, clients, goes_through):
    """The client does not learn what became of its effect."""
    sinks = [client for client in clients if isinstance(client, Sink)]
    shop.sql(f"SELECT pg_advisory_lock({GATE});")
    shop.pay(3)
    wait_until("all sinks commit", lambda: len(shop.sql(f"SELECT pid {AT_THE_GATE}")) == len(sinks))
    for sink in sinks:
        sink.kill()
    if not goes_through:
        wait_until("the commits fail", lambda: not shop.sql(f"SELECT pg_terminate_backend(pid) {AT_THE_GATE}"))
    for sink in sinks:
        sink.start()
    shop.sql(f"SELECT pg_advisory_unlock({GATE});")
    catch_up(shop, clients)


def await_reconciliation(clients, word):
    """Waits until each says it anew."""
    for client, said in [(client, len(client.log.read_text())) for client in clients]:
        wait_until(f"{client.name} {word}", lambda: word in client.log.read_text()[said:])


def is_as_expected(client):
    """Prints the verdict."""
    faults = client.faults()
    good = faults[TWINS[client.name]] > 0 if client.name in TWINS else not any(faults.values())
    print(f"{'ok' if good else 'FAILED'}: {client.name}: {faults}", flush=True)
    return good


def judge(shop, clients):
    """Whether all is well; a reconciliation must also notice a row that is taken from it."""
    reconciling = [client for client in clients if client.name.endswith("reconciled")]
    await_reconciliation(reconciling, "agrees")
    verdicts = [is_as_expected(client) for client in clients]
    for client in reconciling:
        shop.sql(f"DELETE FROM {client.name}.booked WHERE id = 1;")
    await_reconciliation(reconciling, "differs")
    return all(verdicts)


def main():
    """One run."""
    rounds, seed = int(os.environ.get("HW_CASES", 4)), int(os.environ.get("HW_SEED", 1))
    print(f"{rounds} rounds, HW_SEED={seed}", flush=True)
    rng = random.Random(seed)
    with opened() as shop:
        clients = list(clients_of(shop))
        for client in clients:
            client.start()
        catch_up(shop, clients, LARGE)
        for _ in range(rounds):
            kill_at_random(shop, clients, rng)
        for goes_through in (False, True):
            kill_in_commit(shop, clients, goes_through)
        print(*shop.sql("SELECT count(*) FROM payments;"), "payments")
        good = judge(shop, clients)
        for client in clients:
            client.kill()
    sys.exit(not good)


if __name__ == "__main__":
    main()
