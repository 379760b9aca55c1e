/** The entry point for browsers and other runtimes with the standard WebSocket API. */

import { type Connection, Inbox, silent } from "./connection.js";
import { BaseConsumer } from "./consumer.js";
import { connectionLost, Refused } from "./errors.js";
import { member } from "./json.js";
import { BaseLiveTable, type LiveTableOptions } from "./live-table.js";
import type { Options } from "./options.js";

export * from "./exports.js";
export { IndexedDbStore } from "./indexeddb-store.js";
export type { Options } from "./options.js";

/** Reads one stream under one name. Iterate over it with `for await`, and commit each batch. */
export class Consumer extends BaseConsumer {
  protected async connect(url: URL): Promise<Connection> {
    const { signal, silence, heartbeat, maxBytes } = this.settings;
    // The WebSocket API hides a rejected handshake, so the server is asked to report it in a message.
    url.searchParams.set("refusal", "close");
    const socket = new WebSocket(url);
    const inbox = new Inbox(signal);
    let queued = 0;
    const end = (why: string) => {
      inbox.end(connectionLost(why));
      socket.onmessage = socket.onerror = socket.onclose = null;
      socket.close();
    };
    socket.onerror = () => end(`the connection to ${url.host} failed; check the address and http.allowed_origins`);
    socket.onclose = () => end("the connection was closed");
    socket.onmessage = ({ data }) => {
      const message = String(data);
      inbox.push(message);
      queued += message.length;
      // The API has no backpressure. The queue is delivered, and the next connection resumes after it.
      if (queued > maxBytes) end("more than maxBytes of messages are waiting for the application");
    };
    const peek = async () => {
      // The API cannot send a ping, so heartbeats are the only sign of life.
      await inbox.activity(silence + heartbeat);
      if (inbox.messages[0] === undefined) throw silent();
      return inbox.messages[0];
    };
    const read = async () => {
      const message = await peek();
      inbox.messages.shift();
      queued -= message.length;
      return message;
    };
    const close = () => end("the consumer closed the connection");
    try {
      // A rejected connection must not count as a start at `now`.
      throwIfRefusal(await peek());
    } catch (error) {
      close();
      throw error;
    }
    return { read, close };
  }
}

/** A map that stays equal to a source table. */
export class LiveTable extends BaseLiveTable {
  /** Resolves when the table has the current rows. It then applies changes until it is closed. */
  static open(options: Options & LiveTableOptions): Promise<LiveTable> {
    return new LiveTable(options, (overrides, store) => new Consumer({ ...options, ...overrides }, store)).start();
  }
}

function throwIfRefusal(message: string): void {
  let record: unknown;
  try {
    [record] = JSON.parse(message);
  } catch {
    return; // The assembler reports it.
  }
  if (member(record, "op_type") === "ERROR" && member(record, "status")) throw Refused.fromRecord(record);
}
