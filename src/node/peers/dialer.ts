/**
 * Maintains one outgoing connection to a peer. It connects, logs in, and reconnects with jittered backoff until it is
 * stopped. This is also how a node waits for peers that start later.
 */

import { hasReason, KeyvalError } from '../../errors.ts';
import type { Welcome } from '../../protocol/hello-codec.ts';
import { FRAME_LENGTH_MAX, LOGIN_TIMEOUT_MS, PEER_CONNECT_TIMEOUT_MS } from '../../protocol/limits.ts';
import { Caller, type HelloFields } from '../../protocol/login.ts';
import { Backoff } from '../../waiting.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import type { Connections } from '../connection/connections.ts';
import type { NodeContext } from '../context.ts';
import type { Peer } from './peer.ts';

const RETRY_BASE_MS = 50;
const RETRY_CAP_MS = 1000;

/** The callbacks that a dialer needs from the owner of the connection. */
export interface DialerHost {
  hello(): HelloFields;
  /** Returns true if a connection already exists, for example because the peer opened it. */
  isThere(): boolean;
  /**
   * Called when the login has succeeded.
   * @throws KeyvalError if this node rejects the peer.
   */
  linked(connection: Connection, welcome: Welcome): void;
  refused(error: KeyvalError): void;
  /** Called when an attempt or its connection has ended, with the error if the login was rejected. */
  ended?(rejection: KeyvalError | null): void;
}

export class Dialer implements FrameHandler {
  readonly #peer: Peer;
  readonly #wanted: DialerHost;
  readonly #context: NodeContext;
  readonly #connections: Connections;
  readonly #backoff: Backoff;
  #caller: Caller | null = null;
  #connection: Connection | null = null;
  #stopped = false;
  /** The rejection of the current attempt, if any. */
  #rejection: KeyvalError | null = null;
  #loggedRejection = '';

  constructor(context: NodeContext, connections: Connections, peer: Peer, wanted: DialerHost) {
    this.#context = context;
    this.#connections = connections;
    this.#peer = peer;
    this.#wanted = wanted;
    this.#backoff = new Backoff({ baseMs: RETRY_BASE_MS, capMs: RETRY_CAP_MS, growsFirstDelay: true }, context.random);
  }

  async start(): Promise<void> {
    if (this.#stopped) return;
    if (this.#wanted.isThere()) return this.#scheduleRetry();
    this.#rejection = null;
    try {
      await this.#context.ports.transport.connect(
        this.#peer.address,
        (channel) => this.#open(channel),
        PEER_CONNECT_TIMEOUT_MS,
      );
    } catch (cause) {
      this.#peer.reason = `cannot connect: ${cause instanceof Error ? cause.message : String(cause)}`;
      if (cause instanceof KeyvalError && cause.code === 'KV_TLS') this.#onRejected(cause);
      this.#onEnded();
    }
  }

  #open(channel: Connection['channel']): Connection {
    const context = this.#context;
    const { timers, crypto, random } = context.ports;
    const connection = this.#connections.dialled(channel, this, FRAME_LENGTH_MAX);
    this.#connection = connection;
    this.#caller = new Caller(this.#wanted.hello(), context.settings.secret, crypto, random, this.#peer.name);
    this.#caller.start(connection.frames);
    connection.loginTimer = timers.after(LOGIN_TIMEOUT_MS, () => connection.destroy());
    return connection;
  }

  frame(connection: Connection): void {
    try {
      const welcome = (this.#caller as Caller).received(connection.decoder, connection.frames);
      if (welcome === null) return;
      connection.loggedIn();
      this.#wanted.linked(connection, welcome);
      this.#backoff.reset();
      this.#loggedRejection = '';
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      this.#onRejected(error);
      connection.destroy();
    }
  }

  #onRejected(error: KeyvalError): void {
    this.#rejection = error;
    if (this.#loggedRejection !== error.message) {
      this.#loggedRejection = error.message;
      // A clone logs an error only once it has marked itself (H37).
      const isClone = hasReason(error, 'same-identity') || hasReason(error, 'replaced');
      this.#context.log.write(isClone ? 'warn' : 'error', 'peer refuses', {
        peer: this.#peer.name,
        code: error.code,
        message: error.message,
      });
    }
    this.#wanted.refused(error);
  }

  badLength(connection: Connection, length: number): void {
    this.#onRejected(new KeyvalError('KV_BAD_FRAME', `${this.#peer.name} announced a frame of ${length} bytes`));
    connection.destroy();
  }

  /** Handles a connection that closed during or after the login, and reconnects if this dialer had opened it. */
  closed(connection: Connection): void {
    if (connection !== this.#connection) return;
    this.#connection = null;
    this.#onEnded();
  }

  #onEnded(): void {
    this.#wanted.ended?.(this.#rejection);
    this.#scheduleRetry();
  }

  #scheduleRetry(): void {
    if (this.#stopped) return;
    this.#context.ports.timers.after(this.#backoff.next(), () => void this.start());
  }

  /** Stops reconnecting, but leaves the current connection open. */
  stopDialling(): void {
    this.#stopped = true;
  }

  stop(): void {
    this.#stopped = true;
    this.#connection?.destroy();
  }
}
