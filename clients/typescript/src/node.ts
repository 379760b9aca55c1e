/** The entry point for Node. It uses `ws`, which has headers, client certificates, pings and backpressure. */

import { readFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { createSecureContext } from "node:tls";
import WebSocket from "ws";
import { type Connection, Inbox, silent } from "./connection.js";
import { BaseConsumer } from "./consumer.js";
import { connectionLost, HighwaterError, Refused, tooLarge } from "./errors.js";
import { BaseLiveTable, type LiveTableOptions } from "./live-table.js";
import type { Options as SharedOptions } from "./options.js";
import type { Store } from "./store.js";

export * from "./exports.js";
export { FileStore } from "./file-store.js";
export { type PostgresClient, PostgresStore } from "./postgres-store.js";

const MAX_REFUSAL_BYTES = 1 << 16;
const TLS_ERROR = /CERT|^ERR_(TLS|SSL|OSSL)_|^UNABLE_TO_|^INVALID_(CA|PURPOSE)$|^EPROTO$/;

/** The settings of a consumer in Node. */
export interface Options extends SharedOptions {
  login?: Login;
  tls?: Tls;
}

/** Paths of PEM files. They are read for each connection, so they can be replaced. */
export interface Tls {
  /** The certificate authorities to trust instead of Node's. */
  ca?: string;
  /** The client certificate and its key. */
  identity?: [certificate: string, key: string];
}

/** A credential. Logging or serializing it does not reveal the secret. */
export class Login {
  readonly #header: string;

  private constructor(header: string) {
    this.#header = header;
  }

  /** Uses a token from `highwater user token`. */
  static bearer(token: string): Login {
    if (!/^[ -~]+$/.test(token.trim()))
      throw new HighwaterError("options_invalid", "the token must be one line of ASCII");
    return new Login(`Bearer ${token.trim()}`);
  }

  /** Uses a user name and password. */
  static basic(user: string, password: string): Login {
    return new Login(`Basic ${Buffer.from(`${user}:${password}`).toString("base64")}`);
  }

  /** Returns the value of the Authorization header. */
  header(): string {
    return this.#header;
  }
}

/** Reads one stream under one name. Iterate over it with `for await`, and commit each batch. */
export class Consumer extends BaseConsumer {
  constructor(
    private readonly options: Options,
    store: Store,
  ) {
    super(options, store);
  }

  protected async connect(url: URL): Promise<Connection> {
    const { signal, silence, maxBytes } = this.settings;
    const { login, tls = {} } = this.options;
    const socket = new WebSocket(url, {
      ...(url.protocol === "wss:" && (await readTls(tls))),
      headers: login && { Authorization: login.header() },
      maxPayload: maxBytes,
      perMessageDeflate: false,
    });
    const inbox = new Inbox(signal);
    socket.on("open", () => inbox.notify());
    socket.on("pong", () => inbox.notify());
    socket.on("unexpected-response", (_, response) => void refusal(response).then((error) => inbox.end(error)));
    socket.on("error", (error) => inbox.end(classify(error)));
    socket.on("close", () => inbox.end(connectionLost("the connection was closed")));
    socket.on("message", (data) => {
      // A slow application then slows the server down, instead of filling memory.
      socket.pause();
      inbox.push(data.toString());
    });
    const read = async () => {
      for (;;) {
        if (!inbox.messages.length) socket.resume();
        if (!(await inbox.activity(silence / 2))) {
          // The heartbeat interval may be longer than the timeout.
          socket.ping();
          if (!(await inbox.activity(silence / 2))) throw silent();
        }
        const message = inbox.messages.shift();
        if (message !== undefined) return message;
      }
    };
    const close = () => socket.terminate();
    try {
      if (!(await inbox.activity(silence))) throw silent();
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

async function readTls({ ca, identity }: Tls) {
  try {
    const read = (path?: string) => (path === undefined ? undefined : readFile(path));
    const files = { ca: await read(ca), cert: await read(identity?.[0]), key: await read(identity?.[1]) };
    createSecureContext(files); // Rejects a malformed certificate or key.
    return files;
  } catch (error) {
    throw new HighwaterError("tls_failed", `cannot load the TLS files: ${error}`);
  }
}

function classify(error: Error & { code?: string }): HighwaterError {
  if (error.code === "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH") return tooLarge();
  if (TLS_ERROR.test(error.code ?? "")) return new HighwaterError("tls_failed", error.message);
  return connectionLost(error.message || String(error.code));
}

async function refusal(response: IncomingMessage): Promise<Refused> {
  const status = response.statusCode ?? 0;
  let body: unknown;
  try {
    let text = "";
    for await (const chunk of response.setEncoding("utf8")) {
      text += chunk;
      if (text.length > MAX_REFUSAL_BYTES) break;
    }
    body = JSON.parse(text);
  } catch {
    // The response may come from a proxy.
  }
  return new Refused(body, `HTTP_${status}`, status === 408 || status === 429 || status >= 500);
}
