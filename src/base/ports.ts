/**
 * The replaceable edges: time, randomness and byte streams. Everything above them runs unchanged in the simulator
 * (shared design, "Simulation"); `io/` holds the real ones.
 */

/** Two clocks. Only the monotonic one measures durations; the wall clock founds epochs and is shown to people. */
export interface Clock {
  /** Milliseconds since some fixed moment, never going back; fractions allowed. */
  monotonicMs(): number;
  /** Milliseconds since 1970-01-01 UTC; may jump. */
  unixMs(): number;
}

export interface TimerHandle {
  cancel(): void;
  /** Whether the process stays alive for it, as it does unless told otherwise. Where no process could end, nobody asks. */
  keepProcess?(keep: boolean): void;
}

export interface Timers {
  /** Calls `run` once after at least `afterMs`. */
  after(afterMs: number, run: () => void): TimerHandle;
  /** Calls `run` when the present event has been handled, before the next one. */
  soon(run: () => void): void;
  /** Calls `run` when everything that is ready now has been handled: once per event-loop turn. */
  atTurnEnd(run: () => void): void;
}

export interface Random {
  /** 32 uniform bits as an unsigned integer. */
  u32(): number;
  /** Fills `target` with bytes that nobody can guess. */
  fill(target: Uint8Array): void;
}

/** Remote address of a channel within this process. */
export const IN_PROCESS = 'in-process:0';

/** One ordered, reliable byte stream: a socket, a pipe in memory, a simulated link. */
export interface Channel {
  /** Where the other side is, for logs and errors: `host:port`. */
  readonly remoteAddress: string;
  /** Of an accepted channel this and the next two are known with its first chunk. */
  readonly isTls?: boolean;
  /** The common name of a verified client certificate. */
  readonly certificateName?: string | null;
  /** Why it must not log in: TLS is missing or unfinished, or its certificate is bad. */
  readonly tlsFault?: string | null;
  /**
   * Hands over `bytes`. True: all of them are gone, the caller may reuse the memory at once. False: they must stay as
   * they are until `drained` or `ended` is called.
   */
  write(bytes: Uint8Array): boolean;
  /** Stops and restarts the calls of `received`. */
  pause(): void;
  resume(): void;
  /** Sends what was written, then closes. */
  end(): void;
  /** Closes now. */
  destroy(): void;
}

/** What the owner of a channel is told. `received` must copy what it keeps: the chunk is reused. */
export interface ChannelHandler {
  received(chunk: Uint8Array): void;
  /** The other side sends no more; what it asked for may still be written. Without this the channel ends by itself. */
  finished?(): void;
  /** Everything written so far is gone. */
  drained(): void;
  /** The channel is gone. Called exactly once. */
  ended(error: Error | null): void;
}

/** In PEM form: the authorities that are trusted, the own certificate and its key. */
export type TlsTexts = { [Part in 'ca' | 'cert' | 'key']?: string | undefined };

/** A node's files by their paths, and whether it refuses plain text. */
export interface NodeTlsFiles {
  readonly cert: string;
  readonly key: string;
  readonly ca: string | undefined;
  readonly isRequired: boolean;
}

/** How a caller speaks TLS. Plain data: it is sent to threads. */
export interface TlsSettings {
  /** As given, or as the files had them when they could last be used. */
  texts: TlsTexts;
  /** Paths, read for each connection. */
  readonly files: Readonly<TlsTexts>;
  /** `--tls allow`: a node that answers without TLS is called again in plain text. */
  readonly allowsPlain: boolean;
}

/** Opens channels to other processes. */
export interface Transport {
  /** Resolves with an open channel; rejects with the system's error or KV_TLS. `handlerOf` is called once, before any data. */
  connect(
    address: Address,
    handlerOf: (channel: Channel) => ChannelHandler,
    timeoutMs: number,
    tls?: TlsSettings | null,
  ): Promise<Channel>;
}

export interface Address {
  readonly host: string;
  readonly port: number;
  /** The name that was looked up to find `host`: a certificate may name either. */
  readonly foundAs?: string;
  /** If set, the connection is upgraded to a WebSocket for this URL. The TLS settings decide on TLS, whatever its scheme. */
  readonly webSocketUrl?: string;
}

/** What names lead to now. Both reject with an Error whose message says why. */
export interface LookUps {
  /** The addresses of a host, without ports. */
  hosts(name: string): Promise<readonly string[]>;
  /** Where the SRV records of a name lead. */
  services(name: string): Promise<readonly Address[]>;
}

/** Datagrams to everybody in a group of this network, and back to one. */
export interface Multicast {
  /**
   * Joins the group. `heard` gets what is sent to it or to this node, and where that came from. Rejects with an Error whose
   * message says why.
   */
  open(group: Address, heard: (datagram: Uint8Array, from: Address) => void): Promise<MulticastGroup>;
}

export interface MulticastGroup {
  /** To all in the group, one hop far. Rejects when it could leave nowhere. */
  ask(datagram: Uint8Array): Promise<void>;
  /** To one, who has asked. What cannot leave is lost. */
  answer(datagram: Uint8Array, to: Address): void;
  close(): void;
}

export type LogLevel = 'debug' | 'info' | 'warn' | 'error' | 'fatal';

/** Structured log: an event name in the field's words and its fields. */
export interface Log {
  write(level: LogLevel, event: string, fields: Readonly<Record<string, unknown>>): void;
}

/** Keyed hashing for the login (HMAC-SHA256). */
export interface Crypto {
  hmac(secret: Uint8Array, parts: readonly Uint8Array[]): Uint8Array;
  /** Stretches a password to 32 bytes, off this thread. The cost is part of the protocol: N = 32,768, r = 8, p = 1. */
  scrypt(password: Uint8Array, salt: Uint8Array): Promise<Uint8Array>;
  /** Compares in constant time. */
  equal(a: Uint8Array, b: Uint8Array): boolean;
}

/** One step of a change to a directory. */
export type DiskStep =
  /** The file is there as a whole or not at all; one of that name is replaced. */
  | { readonly kind: 'create'; readonly name: string; readonly bytes: Uint8Array }
  | { readonly kind: 'append'; readonly name: string; readonly bytes: Uint8Array }
  /** Keeps the first `length` bytes. */
  | { readonly kind: 'cut'; readonly name: string; readonly length: number }
  | { readonly kind: 'remove'; readonly name: string };

/** A directory of small files, held by this process alone. */
export interface Disk {
  /** For messages. */
  readonly path: string;
  /** The files were recently copied or restored, so they may be older than what the node last wrote. */
  readonly wasCopied?: boolean;
  list(): readonly string[];
  /** Null: there is no such file. */
  read(name: string): Uint8Array | null;
  /**
   * What was read of these files outlives a power cut from now on. A process that was killed may have left what stands in
   * the memory of the system alone: nobody may be answered for it before.
   * @throws KeyvalError KV_STATE
   */
  sync(names: readonly string[]): void;
  /**
   * Takes the steps in order, each durable before the next begins; one call at a time. `done(null)`: all of them will
   * outlive a power cut. `done(error)`: some may, the last of those in part.
   */
  write(steps: readonly DiskStep[], done: (error: Error | null) => void): void;
}

/** The end of this program. */
export interface ProgramEnd {
  /**
   * `ends` is called once when it ends by itself; with `bySignal` also before a signal ends it that it does not handle. There is
   * time for nothing but what `ends` does at once. Call what this gives to hear no more.
   */
  listen(ends: () => void, bySignal: boolean): () => void;
}
