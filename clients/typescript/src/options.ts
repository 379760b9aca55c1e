import { HighwaterError } from "./errors.js";

/** The settings of a consumer. Times are in seconds. */
export interface Options {
  /** `ws://HOST:PORT` or `wss://HOST:PORT`. */
  server: string;
  stream: string;
  /** The consumer's name: 1 to 64 letters, digits and `-_.`. */
  consumer: string;
  /** The start if there is no checkpoint: `snapshot`, `earliest` (default), `now`, an ISO 8601 time, or a `pos`. */
  begin?: string;
  /** `i/n` reads share i of n, by key and counted from 0. Each shard needs its own consumer name. */
  shard?: string;
  /** Ends batches only between source transactions. */
  wholeTransactions?: boolean;
  /** Reports missing changes in `Batch.gaps` instead of throwing. */
  acceptGaps?: boolean;
  /** Fetches a new ticket for each connection attempt. A failure is retried, unless it is a final `HighwaterError`. */
  ticket?: () => Promise<string>;
  /** The interval between heartbeats. The default is 10. */
  heartbeat?: number;
  /** The time without data from the server after which the connection counts as lost. The default is 60. */
  silence?: number;
  /** The longest wait between connection attempts. The default is 10. */
  maxBackoff?: number;
  /** The limit for one message, and for an incomplete transaction or chunked record. The default is 64 MiB. */
  maxBytes?: number;
  /** Ends the iteration, and closes the connection, when it is aborted. */
  signal?: AbortSignal;
  /** Receives a line for each retry, each accepted gap and an incomplete history. The default is `console.warn`. */
  warn?: (message: string) => void;
}

export type Settings = ReturnType<typeof withDefaults>;

export function withDefaults(options: Options) {
  if (!/^wss?:\/\/[^@?#]+$/.test(options.server)) throw invalidServer();
  return {
    ...options,
    begin: options.begin ?? "earliest",
    heartbeat: options.heartbeat ?? 10,
    silence: options.silence ?? 60,
    maxBackoff: options.maxBackoff ?? 10,
    maxBytes: options.maxBytes ?? 64 << 20,
    warn: options.warn ?? console.warn,
  };
}

export function streamUrl(settings: Settings, begin: string): URL {
  const { server, stream, consumer, heartbeat, acceptGaps, wholeTransactions } = settings;
  const query = new URLSearchParams({
    begin,
    consumer,
    heartbeat: `${heartbeat}`,
    onGone: acceptGaps ? "next" : "fail",
  });
  if (wholeTransactions) query.set("transactions", "whole");
  if (settings.shard !== undefined) query.set("shard", settings.shard);
  try {
    return new URL(`${server.replace(/\/+$/, "")}/services/v2/stream/${encodeURIComponent(stream)}?${query}`);
  } catch {
    throw invalidServer();
  }
}

function invalidServer(): HighwaterError {
  return new HighwaterError("options_invalid", "server must be ws://HOST:PORT or wss://HOST:PORT");
}
