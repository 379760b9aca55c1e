import { HighwaterError } from "./errors.js";

/** Identifies a checkpoint. */
export interface Scope {
  stream: string;
  consumer: string;
}

/** A compare-and-set of the stored position from `previous` to `pos`. Only one writer can apply it. */
export interface Checkpoint {
  scope: Scope;
  previous: string;
  pos: string;
}

/** Stores one position for each scope. */
export interface Store {
  /** Prepares storage for a checkpoint, and keeps an existing one. */
  enrol(scope: Scope): Promise<void>;
  /** Returns the last saved position, or "" if there is none. */
  load(scope: Scope): Promise<string>;
  /** Replaces `previous` with `pos` atomically and durably. Throws `CheckpointTaken` if another position is stored. */
  save(checkpoint: Checkpoint): Promise<void>;
}

/** Another consumer writes the same checkpoint. */
export class CheckpointTaken extends HighwaterError {
  constructor(scope: Scope) {
    super(
      "checkpoint_taken",
      `checkpoint ${scopeName(scope)} has another writer; run only one consumer with this name`,
    );
  }
}

/** Returns `CONSUMER@STREAM`, escaped as the Python and Rust clients escape it in file names. */
export function scopeName({ consumer, stream }: Scope): string {
  const name = `${encodeURIComponent(consumer)}@${encodeURIComponent(stream)}`;
  return name.replace(/[!'()*]/g, (it) => `%${it.charCodeAt(0).toString(16).toUpperCase()}`);
}

/** Keeps checkpoints in memory. Use it if the effects are in memory too, as in a page that displays the changes. */
export class MemoryStore implements Store {
  #positions = new Map<string, string>();

  async enrol(): Promise<void> {}

  async load(scope: Scope): Promise<string> {
    return this.#positions.get(scopeName(scope)) ?? "";
  }

  async save({ scope, previous, pos }: Checkpoint): Promise<void> {
    if ((this.#positions.get(scopeName(scope)) ?? "") !== previous) throw new CheckpointTaken(scope);
    this.#positions.set(scopeName(scope), pos);
  }
}
