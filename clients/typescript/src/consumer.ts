import { Assembler, type Run } from "./assembler.js";
import type { Batch, Status } from "./batch.js";
import { type Connection, wait } from "./connection.js";
import { connectionLost, HighwaterError } from "./errors.js";
import { type Options, type Settings, streamUrl, withDefaults } from "./options.js";
import { type Checkpoint, CheckpointTaken, type Scope, type Store, scopeName } from "./store.js";

/** The checkpoint from a start at `now` until the first commit. It keeps a restart from skipping to a later `now`. */
const NOW = "now";
const FIRST_WAIT_SECONDS = 0.1;
/** A connection that lasts this long resets the backoff. */
const STABLE_MS = 10_000;
/** Errors that get a few retries: a lagging log may catch up, and a ticket may predate a server restart. */
const BRIEFLY_RETRIED = ["ahead_of_log", "TICKET_INVALID"];
const BRIEF_RETRIES = 3;

/** Reads one stream under one name. Every connection starts at the stored position, never at the last received one. */
export abstract class BaseConsumer implements AsyncIterable<Batch> {
  readonly status: Status = { connected: false, retries: 0, bytes: 0, changes: 0, gaps: 0 };
  protected readonly settings: Settings;
  readonly #scope: Scope;
  readonly #store: Store;
  #stored = "";
  #delivered = "";
  #failures = 0;
  #briefRetries = 0;

  constructor(options: Options, store: Store) {
    this.settings = withDefaults(options);
    this.#scope = { stream: options.stream, consumer: options.consumer };
    this.#store = store;
  }

  protected abstract connect(url: URL): Promise<Connection>;

  /** Yields the batches after the stored checkpoint, and reconnects as needed. It throws only final errors. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Batch, void> {
    const { signal } = this.settings;
    await this.#store.enrol(this.#scope);
    this.#stored = this.#delivered = await this.#store.load(this.#scope);
    while (!signal?.aborted) {
      try {
        yield* this.#follow();
      } catch (error) {
        if (!(error instanceof HighwaterError)) throw error;
        if (!(signal?.aborted && error.retryable)) await wait(this.#backoff(error), signal);
      }
    }
  }

  /** Saves the checkpoint of a batch. Call it after the batch's effect is durable. */
  commit(batch: Batch): Promise<void> {
    return this.#store.save(batch.checkpoint);
  }

  async *#follow(): AsyncGenerator<Batch, void> {
    await this.#readCheckpoint();
    const begin = this.status.committed ?? this.settings.begin;
    if (begin === NOW && this.#stored === NOW) {
      const what = "the consumer started at now and stopped before its first commit; set begin to an earlier time";
      throw new HighwaterError("position_unknown", what);
    }
    const url = streamUrl(this.settings, begin);
    if (this.settings.ticket) url.searchParams.set("ticket", await this.#fetchTicket(this.settings.ticket));
    const connection = await this.connect(url);
    const since = performance.now();
    this.status.connected = true;
    try {
      if (begin === NOW) {
        await this.#store.save(this.#checkpoint(NOW));
        await this.#readCheckpoint();
      }
      const assembler = new Assembler(this.settings, this.status);
      for (;;) {
        for (const run of assembler.push(await connection.read())) {
          yield this.#deliver(run);
          await this.#readCheckpoint();
        }
      }
    } finally {
      connection.close();
      this.status.connected = false;
      if (performance.now() - since >= STABLE_MS) this.#failures = this.#briefRetries = 0;
    }
  }

  async #fetchTicket(fetchTicket: () => Promise<string>): Promise<string> {
    let cancel = () => {};
    const timeout = wait(this.settings.silence, this.settings.signal, (wake) => {
      cancel = wake;
    });
    try {
      const ticket = await Promise.race([fetchTicket(), timeout]);
      if (!ticket) throw new Error("the callback timed out or returned nothing");
      return ticket;
    } catch (error) {
      throw error instanceof HighwaterError ? error : connectionLost(`cannot get a ticket: ${error}`);
    } finally {
      cancel();
    }
  }

  /** Reloads the checkpoint, because only the store knows whether the application's transaction committed. */
  async #readCheckpoint(): Promise<void> {
    const stored = await this.#store.load(this.#scope);
    if (stored === this.#delivered) {
      this.#stored = stored;
      this.status.committed = stored === "" || stored === NOW ? undefined : stored;
    } else if (stored === this.#stored) {
      this.#delivered = stored;
      throw connectionLost("the last batch was not committed, so it will be read again");
    } else {
      throw new CheckpointTaken(this.#scope);
    }
  }

  #checkpoint(pos: string): Checkpoint {
    this.#delivered = pos;
    return { scope: this.#scope, previous: this.#stored, pos };
  }

  #deliver({ pos, ...run }: Run): Batch {
    for (const gap of run.gaps) this.settings.warn(`${scopeName(this.#scope)}: ${gap.what}`);
    this.status.changes += run.changes.length;
    this.status.gaps += run.gaps.length;
    this.status.received = pos;
    return { ...run, checkpoint: this.#checkpoint(pos) };
  }

  /** Returns the seconds to wait before the next attempt, or throws the error if it is final. */
  #backoff(error: HighwaterError): number {
    this.status.lastError = error.code;
    this.#briefRetries = BRIEFLY_RETRIED.includes(error.code) ? this.#briefRetries + 1 : 0;
    if (!error.retryable && (this.#briefRetries === 0 || this.#briefRetries > BRIEF_RETRIES)) throw error;
    // Jitter keeps the clients of a restarted server from reconnecting all at once.
    const longest = Math.min(FIRST_WAIT_SECONDS * 2 ** this.#failures++, this.settings.maxBackoff);
    const seconds = longest * (1 - Math.random() / 2);
    this.status.retries += 1;
    this.settings.warn(`${scopeName(this.#scope)}: ${error.message}; retrying in ${seconds.toFixed(1)} s`);
    return seconds;
  }
}
