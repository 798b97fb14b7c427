/**
 * The interfaces through which keyval accesses the outside world: time, randomness, the network, the disk and logging.
 * `io/` contains the real implementations. The simulator substitutes its own, so all other code runs unchanged in
 * simulation.
 */

/**
 * The source of time. Durations are measured with the monotonic clock. The wall clock is used for purposes such as
 * choosing a new cluster's first epoch and displaying timestamps.
 */
export interface Clock {
  /** Returns the milliseconds since an arbitrary fixed point. The value never decreases and may be fractional. */
  monotonicMs(): number;
  /** Returns the Unix time in milliseconds. The value may jump forwards or backwards. */
  unixMs(): number;
}

export interface TimerHandle {
  cancel(): void;
  /**
   * Sets whether this timer keeps the process alive, like `ref` and `unref` in Node.js. The default is true. Absent in
   * environments that have no process to keep alive.
   */
  keepProcess?(keep: boolean): void;
  /** Declares the timer a repeating check of `owner`, which the clock of `testCluster` may run late. */
  markPeriodic?(owner?: object): void;
  /** Declares that the timer only unblocks other work, so `testCluster` also runs it when real time has passed. */
  markWatchdog?(): void;
}

/**
 * Schedules callbacks. The optional members exist only in `testCluster`, whose clock stands still until the test
 * advances it.
 */
export interface Timers {
  /** The timers for pauses that only spread or batch work. They end without time passing. */
  readonly pauses?: Pick<Timers, 'after'>;
  /**
   * The timers for delays that rank processes. They end in order without time passing, each when nothing else is due.
   */
  readonly ranks?: Pick<Timers, 'after'>;
  /** Stops the clock during an application's callback, which may wait for real I/O. */
  holdDuring?(work: Promise<unknown>): void;
  /** Calls `run` once after at least `afterMs`. */
  after(afterMs: number, run: () => void): TimerHandle;
  /** Calls `run` after the current event has been handled and before the next I/O event. */
  soon(run: () => void): void;
  /** Calls `run` at the end of the current event-loop turn, after all ready I/O events have been handled. */
  atTurnEnd(run: () => void): void;
}

export interface Random {
  /** Returns a uniformly distributed unsigned 32-bit integer. */
  u32(): number;
  /** Fills `target` with cryptographically secure random bytes. */
  fill(target: Uint8Array): void;
}

/** The `remoteAddress` of a channel whose other end is in the same process. */
export const IN_PROCESS = 'in-process:0';

/** An ordered, reliable byte stream, such as a socket, an in-memory pipe or a simulated connection. */
export interface Channel {
  /** The peer's address as `host:port`, for logs and error messages. */
  readonly remoteAddress: string;
  /**
   * True if the channel uses TLS. On an accepted channel, this and the other TLS fields are set when the first data
   * arrives.
   */
  readonly isTls?: boolean;
  /** The common name of a verified client certificate. */
  readonly certificateName?: string | null;
  /**
   * The reason why the peer must not log in, such as missing TLS or an invalid certificate, or null if there is none.
   */
  readonly tlsFault?: string | null;
  /**
   * Writes `bytes` to the channel. Returns true if all bytes were written, so the caller may reuse the buffer
   * immediately. After false, the caller must not modify the buffer until the handler's `drained` or `ended` is called.
   */
  write(bytes: Uint8Array): boolean;
  /** Stops delivering data to the handler's `received` until `resume` is called. */
  pause(): void;
  resume(): void;
  /** Flushes pending writes and then closes the channel. */
  end(): void;
  /** Closes the channel immediately, discarding pending writes. */
  destroy(): void;
}

/** Receives the events of a channel. `received` must copy any data that it retains, because the buffer is reused. */
export interface ChannelHandler {
  received(chunk: Uint8Array): void;
  /**
   * Called when the peer has half-closed the connection. Pending replies can still be written. If this method is
   * absent, the channel closes automatically.
   */
  finished?(): void;
  /** Called when all pending writes have been flushed. */
  drained(): void;
  /** Called exactly once, when the channel has closed. */
  ended(error: Error | null): void;
}

/** The trusted CA certificates, and this side's certificate and private key, in PEM format. */
export type TlsTexts = { [Part in 'ca' | 'cert' | 'key']?: string | undefined };

/** The paths of a node's TLS files, and whether the node rejects plaintext connections. */
export interface NodeTlsFiles {
  readonly cert: string;
  readonly key: string;
  readonly ca: string | undefined;
  readonly isRequired: boolean;
}

/** The TLS settings for outgoing connections. They are plain data so that they can be sent to worker threads. */
export interface TlsSettings {
  /** The PEM data that was passed directly, or the last usable contents of `files`. */
  texts: TlsTexts;
  /** The paths of the PEM files, which are reread for each connection. */
  readonly files: Readonly<TlsTexts>;
  /** True if a connection falls back to plaintext when the other node does not support TLS (`--tls allow`). */
  readonly allowsPlain: boolean;
}

/** Opens channels to other processes. */
export interface Transport {
  /**
   * Connects to `address` and resolves with the open channel. Rejects with the system's error or with KV_TLS.
   * `handlerOf` is called once, before any data arrives. `signal` cancels the attempt; do not abort it afterwards.
   */
  connect(
    address: Address,
    handlerOf: (channel: Channel) => ChannelHandler,
    timeoutMs: number,
    tls?: TlsSettings | null,
    signal?: AbortSignal,
  ): Promise<Channel>;
}

export interface Address {
  readonly host: string;
  readonly port: number;
  /** The DNS name that resolved to `host`. The peer's certificate may match either one. */
  readonly foundAs?: string;
  /**
   * If set, the connection is upgraded to a WebSocket for this URL. The TLS settings, not the URL's scheme, determine
   * whether TLS is used.
   */
  readonly webSocketUrl?: string;
}

/** Performs DNS lookups. Both methods reject with an Error whose message describes the failure. */
export interface DnsResolver {
  /** Resolves a host name to its IP addresses. */
  hosts(name: string): Promise<readonly string[]>;
  /** Returns the hosts and ports in the SRV records of a name. */
  services(name: string): Promise<readonly Address[]>;
}

/** UDP multicast on the local network, which nodes use to discover each other. */
export interface Multicast {
  /**
   * Joins a multicast group. `heard` is called with each datagram sent to the group or to this node, and with the
   * sender's address. Rejects with an Error whose message describes the failure.
   */
  open(group: Address, heard: (datagram: Uint8Array, from: Address) => void): Promise<MulticastGroup>;
}

export interface MulticastGroup {
  /** Sends a datagram to the group with a TTL of one hop. Rejects if it could not be sent on any network interface. */
  ask(datagram: Uint8Array): Promise<void>;
  /** Sends a unicast reply to one address. Send errors are ignored. */
  answer(datagram: Uint8Array, to: Address): void;
  close(): void;
}

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal';

/** The event of the audit trail, which is logged at every level except `silent`. */
export const AUDIT_EVENT = 'audit';

/** A structured logger. Each record has a level, an event name and named fields. */
export interface Log {
  write(level: LogLevel, event: string, fields: Readonly<Record<string, unknown>>): void;
  /** @internal Returns true if the log's reader is so far behind that lines may soon be dropped. */
  isBackedUp?(): boolean;
}

/** The cryptographic primitives for authentication. `hmac` computes HMAC-SHA256. */
export interface Crypto {
  hmac(secret: Uint8Array, parts: readonly Uint8Array[]): Uint8Array;
  /**
   * Derives a 32-byte key from a password without blocking the event loop. The cost parameters are part of the
   * protocol: N = 32,768, r = 8, p = 1.
   */
  scrypt(password: Uint8Array, salt: Uint8Array): Promise<Uint8Array>;
  /** Compares two byte arrays in constant time. */
  equal(a: Uint8Array, b: Uint8Array): boolean;
}

/** One file operation in a call of `Disk.write`. */
export type DiskStep =
  /** Atomically creates the file or replaces an existing one. */
  | { readonly kind: 'create'; readonly name: string; readonly bytes: Uint8Array }
  /** Appends to an existing file. The last byte must not be zero. */
  | { readonly kind: 'append'; readonly name: string; readonly bytes: Uint8Array }
  /** Truncates the file to `length` bytes. */
  | { readonly kind: 'cut'; readonly name: string; readonly length: number }
  | { readonly kind: 'remove'; readonly name: string };

/** A directory of small files that this process uses exclusively, such as a node's state directory. */
export interface Disk {
  /** The directory's path, for error messages. */
  readonly path: string;
  /** True if the files were recently copied or restored, so they may be older than what the node last wrote. */
  readonly wasCopied?: boolean;
  list(): readonly string[];
  /** Returns the contents of a file, or null if it does not exist. */
  read(name: string): Uint8Array | null;
  /**
   * Flushes the given files to disk (fsync). A killed process may have left data only in the page cache, so a node must
   * sync the files it recovers before it sends replies that depend on them.
   * @throws KeyvalError KV_STATE if a file cannot be synced.
   */
  sync(names: readonly string[]): void;
  /**
   * Performs the steps in order and makes each durable before starting the next. Only one call may be in progress at a
   * time. After `done(null)`, all steps survive a power failure. After `done(error)`, some steps may have been
   * performed, the last of them only partially.
   */
  write(steps: readonly DiskStep[], done: (error: Error | null) => void): void;
  /** Makes a write fail instead of waiting for free disk space, so that the node can stop. */
  stopWaiting?(): void;
}

/** Notifies listeners when the process exits. */
export interface ProcessExit {
  /**
   * Registers `ends` to be called once when the process exits. If `bySignal` is true, it is also called before an
   * otherwise unhandled signal terminates the process. Only the synchronous part of `ends` runs. Returns a function
   * that removes the listener.
   */
  listen(ends: () => void, bySignal: boolean): () => void;
}
