import type { Status } from "./batch.js";
import { wait } from "./connection.js";
import type { BaseConsumer } from "./consumer.js";
import { HighwaterError } from "./errors.js";
import type { Json } from "./json.js";
import { type Options, withDefaults } from "./options.js";
import { RELOAD, Replica } from "./replica.js";
import { MemoryStore, type Store } from "./store.js";
import { mapKey, type Row } from "./table-copy.js";

const RELOAD_CODES = [RELOAD, "position_gone", "records_purged", "history_changed", "contract_changed"];
const RELOAD_SECONDS = 1;

function needsReload(error: unknown): error is HighwaterError {
  return error instanceof HighwaterError && RELOAD_CODES.includes(error.code);
}

/** The settings that a live table has in addition to those of a consumer. */
export interface LiveTableOptions {
  /** The qualified table name, such as `public.orders`. */
  table: string;
  /** Keeps only the rows that pass this test. */
  where?: (row: Row) => boolean;
  /** Called when the table is loaded, and after each batch that concerns it. */
  onChange?: (table: BaseLiveTable) => void;
}

/** The rows of one table by key. After a final error, every read throws that error. */
export abstract class BaseLiveTable implements Iterable<Row> {
  readonly #stop = new AbortController();
  #consumer: BaseConsumer;
  #receiving: Replica;
  /** Differs from `#receiving` during a reload, when readers still get the earlier rows. */
  #visible: Replica | undefined;
  #error: unknown;
  #running: Promise<void> | undefined;

  protected constructor(
    private readonly options: Options & LiveTableOptions,
    private readonly createConsumer: (overrides: Partial<Options>, store: Store) => BaseConsumer,
  ) {
    this.#consumer = this.#newConsumer();
    this.#receiving = new Replica(options, options.table);
  }

  /** The table's current qualified name. */
  get name(): string {
    return (this.#visible ?? this.#receiving).name;
  }

  /** The state and counters of the consumer. They restart at a reload. */
  get status(): Status {
    return this.#consumer.status;
  }

  /** Whether the rows are complete and follow the source. Otherwise reads return the last known rows. */
  get isLive(): boolean {
    return !this.#error && this.status.connected && this.#receiving.isLive(this.status.heartbeat);
  }

  get size(): number {
    return this.#rows().size;
  }

  /** Returns the row with these values of the key columns, in table order. */
  get(...key: (Json | bigint)[]): Row | undefined {
    return this.#rows().get(mapKey(key));
  }

  has(...key: (Json | bigint)[]): boolean {
    return this.#rows().has(mapKey(key));
  }

  /** Returns the rows as they are between two batches. Later changes do not affect the result. */
  values(): Row[] {
    return [...this.#rows().values()];
  }

  [Symbol.iterator](): Iterator<Row> {
    return this.values()[Symbol.iterator]();
  }

  /** Closes the connection. Later reads throw. */
  async close(): Promise<void> {
    this.#stop.abort();
    await this.#running;
  }

  protected async start(): Promise<this> {
    await new Promise<void>((opened) => {
      this.#running = this.#run(opened).finally(opened);
    });
    if (this.#error) throw this.#error;
    return this;
  }

  #rows(): Map<string, Row> {
    if (this.#error || !this.#visible) throw this.#error;
    return this.#visible.copy.rows;
  }

  #newConsumer(): BaseConsumer {
    // The replica decides about gaps, because those of other tables do not matter.
    return this.createConsumer({ begin: "snapshot", acceptGaps: true, signal: this.#stop.signal }, new MemoryStore());
  }

  async #run(opened: () => void): Promise<void> {
    const { signal, warn, maxBackoff } = withDefaults(this.options);
    const stop = () => this.#stop.abort();
    signal?.addEventListener("abort", stop);
    while (!signal?.aborted && !this.#stop.signal.aborted) {
      try {
        await this.#follow(opened);
      } catch (error) {
        if (!needsReload(error)) {
          this.#error = error;
          warn(`live table ${this.name} stopped: ${error}`);
          break;
        }
        warn(`${this.name}: ${error.message}; loading the table again`);
        this.#consumer = this.#newConsumer();
        this.#receiving = new Replica(this.options, this.#receiving.name);
        await wait(Math.min(RELOAD_SECONDS, maxBackoff), this.#stop.signal);
      }
    }
    signal?.removeEventListener("abort", stop);
    this.#error ??= new HighwaterError("table_closed", "the live table was closed");
  }

  async #follow(opened: () => void): Promise<void> {
    const replica = this.#receiving;
    for await (const batch of this.#consumer) {
      let hasChanged: boolean;
      try {
        hasChanged = replica.apply(batch, this.status.metadata);
      } catch (error) {
        // Closing the connection takes time, in which readers must not see the failed batch.
        if (!needsReload(error)) this.#error = error;
        throw error;
      }
      if (replica.isComplete && this.#visible !== replica) {
        this.#visible = replica;
        hasChanged = true;
        opened();
      }
      if (hasChanged && this.#visible === replica) this.options.onChange?.(this);
      await this.#consumer.commit(batch);
    }
  }
}
