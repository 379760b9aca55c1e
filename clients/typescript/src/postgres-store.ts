import { HighwaterError } from "./errors.js";
import { type Checkpoint, CheckpointTaken, type Scope, type Store } from "./store.js";

// IF NOT EXISTS alone needs the CREATE privilege, and fails when two sessions run it at once.
const CREATE = `DO $$ DECLARE web name; BEGIN IF to_regclass('highwater_checkpoints') IS NULL THEN
    PERFORM pg_advisory_xact_lock(hashtext('highwater_checkpoints'));
    CREATE TABLE IF NOT EXISTS highwater_checkpoints
        (stream text, consumer text, pos text NOT NULL, PRIMARY KEY (stream, consumer));
    -- Default privileges can give the table to the roles of a public API.
    FOR web IN SELECT rolname FROM pg_roles WHERE rolname IN ('anon', 'authenticated') AND rolname <> current_user
    LOOP EXECUTE 'REVOKE ALL ON highwater_checkpoints FROM PUBLIC, ' || web; END LOOP;
    END IF; END $$`;
// This also waits for a commit that a killed predecessor left in progress.
const ADD = "INSERT INTO highwater_checkpoints VALUES ($1, $2, '') ON CONFLICT DO NOTHING";
const LOAD = "SELECT pos FROM highwater_checkpoints WHERE stream = $1 AND consumer = $2";
const SAVE = "UPDATE highwater_checkpoints SET pos = $1 WHERE stream = $2 AND consumer = $3 AND pos = $4";

/** The part of a node-postgres `Client` that the store uses. */
export interface PostgresClient {
  query(text: string, values?: unknown[]): Promise<{ rows: { pos?: string }[]; rowCount: number | null }>;
}

/** Keeps checkpoints in the table `highwater_checkpoints`. It needs a connected client of its own, not a pool. */
export class PostgresStore implements Store {
  constructor(private readonly client: PostgresClient) {
    // A pool could run each statement of a transaction on a different connection.
    if ("idleCount" in client) throw new HighwaterError("options_invalid", "pass a client, not a pool");
  }

  async enrol({ stream, consumer }: Scope): Promise<void> {
    await this.client.query(CREATE);
    await this.client.query(ADD, [stream, consumer]);
  }

  async load({ stream, consumer }: Scope): Promise<string> {
    const pos = (await this.client.query(LOAD, [stream, consumer])).rows[0]?.pos;
    if (pos === undefined) throw new HighwaterError("store_failed", `the checkpoint row of ${consumer} was deleted`);
    return pos;
  }

  async save({ scope, previous, pos }: Checkpoint): Promise<void> {
    const { rowCount } = await this.client.query(SAVE, [pos, scope.stream, scope.consumer, previous]);
    if (!rowCount) throw new CheckpointTaken(scope);
  }

  /** Commits the statements that `work` runs on the store's client together with the checkpoint, or neither. */
  async transaction(checkpoint: Checkpoint, work: () => Promise<unknown>): Promise<void> {
    await this.client.query("BEGIN");
    try {
      await work();
      await this.save(checkpoint);
      await this.client.query("COMMIT");
    } catch (error) {
      // If the connection is broken, the first error is the useful one.
      await this.client.query("ROLLBACK").catch(() => {});
      throw error;
    }
  }
}
