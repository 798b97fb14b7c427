/**
 * One connection of a client: dials an endpoint, logs in, and then passes each frame to its reader. It is never reused.
 */
import { parseEndpoint } from '../../base/endpoint.ts';
import type { Channel, ChannelHandler, TimerHandle } from '../../base/ports.ts';
import { KeyvalError, reasonOf, withReason } from '../../errors.ts';
import { DecodeStatus, FrameDecoder } from '../../protocol/frame-decoder.ts';
import { BY_CERTIFICATE, HelloFlag, Role, type Welcome } from '../../protocol/hello-codec.ts';
import { Caller } from '../../protocol/login.ts';
import { CHAL, PROV } from '../../protocol/opcode.ts';
import { WriterQueue } from '../../protocol/writer-queue.ts';
import { LoginBackoff } from './login-backoff.ts';
import type { ClientPorts, LinkOptions } from './node-link.ts';
import { PasswordLogin } from './password-login.ts';

/** The first four bytes of an HTTP response, read as the length of a frame. */
const HTTP_AS_LENGTH = 0x48545450;

/** A way to reach a node: an endpoint to dial, and optionally a member to be relayed to. */
export interface Route {
  readonly endpoint: string;
  /** The member to relay the connection to, if another node answers at `endpoint`. */
  readonly target?: string;
}

export interface LoginFailure {
  readonly error: KeyvalError;
  /**
   * `unreachable` means that the node could not be reached, `refused` that the login was rejected, and `dropped` that
   * the connection ended during the login.
   */
  readonly kind: 'unreachable' | 'refused' | 'dropped';
  /** The cluster of the node that answered, if the login got that far. */
  readonly clusterId?: string;
}

export interface LoginEvents {
  /** Called when the transport is connected and the login has started. */
  onConnected(connection: NodeConnection): void;
  /**
   * Called when the login has succeeded. The handler must either set the connection's `reader` or abandon the
   * connection.
   * @throws KeyvalError to reject the node.
   */
  onWelcome(connection: NodeConnection, welcome: Welcome): void;
  onFailure(connection: NodeConnection, failure: LoginFailure): void;
}

export interface ConnectionReader {
  /** Called once for each chunk of received data, before the frames in it are delivered. */
  onData(): void;
  /** Handles one frame. Returns false if the frame was invalid and the connection is being closed. */
  onFrame(frame: FrameDecoder): boolean;
  onBadLength(length: number): void;
  onEnded(cause: Error | null): void;
}

export interface ConnectionParts {
  readonly ports: ClientPorts;
  readonly options: LinkOptions;
}

export class NodeConnection implements ChannelHandler {
  readonly route: Route;
  /** The receiver of incoming frames. Null until the login has succeeded. */
  reader: ConnectionReader | null = null;
  /**
   * The duration of the fastest step of connecting and logging in. Any one step may include a pause of either process.
   */
  roundTripMs: number = Number.POSITIVE_INFINITY;
  #stepStartedMs = 0;
  readonly #parts: ConnectionParts;
  readonly #decoder: FrameDecoder = new FrameDecoder();
  readonly #password: PasswordLogin | null;
  /** The listener for login events. Null once the login has succeeded, failed or been abandoned. */
  #events: LoginEvents | null;
  #channel: Channel | null = null;
  #queue: WriterQueue | null = null;
  #caller: Caller | null = null;
  #backoff: LoginBackoff | null = null;
  #loginTimer: TimerHandle | null = null;
  /** Cancels the dial while it is pending, because it would keep the process alive. */
  #dialling: AbortController | null = null;

  constructor(route: Route, parts: ConnectionParts, events: LoginEvents) {
    const { ports, options } = parts;
    this.route = route;
    this.#parts = parts;
    this.#events = events;
    this.#password = options.user ? new PasswordLogin(options.user, ports.crypto) : null;
  }

  /** The underlying byte stream. It is available once the transport is connected. */
  get channel(): Channel {
    return this.#channel as Channel;
  }

  get queue(): WriterQueue {
    return this.#queue as WriterQueue;
  }

  async dial(): Promise<void> {
    const { endpoint } = this.route;
    const { ports, options } = this.#parts;
    const address = parseEndpoint(endpoint);
    this.#stepStartedMs = ports.clock.monotonicMs();
    try {
      if (address === null) throw new Error('invalid address; expected host:port');
      this.#dialling = new AbortController();
      const begin = (channel: Channel): ChannelHandler => this.#begin(channel);
      await ports.transport.connect(address, begin, options.connectTimeoutMs, options.tls, this.#dialling.signal);
    } catch (cause) {
      this.#dialling = null;
      const text = cause instanceof Error ? cause.message : String(cause);
      const isRefused = cause instanceof KeyvalError && (cause.code === 'KV_TLS' || cause.code === 'KV_FORBIDDEN');
      const error = new KeyvalError(isRefused ? cause.code : 'KV_UNREACHABLE', `${endpoint}: ${text}`, { cause });
      this.#fail({ error: withReason(error, reasonOf(cause)), kind: isRefused ? 'refused' : 'unreachable' });
    }
  }

  #endStep(): void {
    const nowMs = this.#parts.ports.clock.monotonicMs();
    this.roundTripMs = Math.min(this.roundTripMs, nowMs - this.#stepStartedMs);
    this.#stepStartedMs = nowMs;
  }

  #begin(channel: Channel): ChannelHandler {
    const { ports, options } = this.#parts;
    this.#dialling = null;
    this.#channel = channel;
    this.#endStep();
    this.#queue = new WriterQueue(channel, ports.turn);
    if (this.#events === null) {
      channel.destroy();
      return this;
    }
    const { cluster, name, secret, owner } = options;
    const user = userNameOf(options);
    const { target } = this.route;
    const flags = HelloFlag.routes | (options.isInternal ? HelloFlag.internal : 0);
    const hello = {
      ...{ role: Role.client, flags, cluster, name, owner, peer: null },
      ...(user === undefined ? {} : { user }),
      ...(target === undefined ? {} : { target }),
    };
    this.#caller = new Caller(hello, secret, ports.crypto, ports.random);
    this.#caller.start(this.#queue.frames);
    this.#loginTimer = ports.timers.after(options.connectTimeoutMs, () => channel.destroy());
    this.#loginTimer.keepProcess?.(false);
    this.#events.onConnected(this);
    return this;
  }

  received(chunk: Uint8Array): void {
    const decoder = this.#decoder;
    this.reader?.onData();
    decoder.push(chunk);
    for (let status = decoder.next(); status !== DecodeStatus.needMore; status = decoder.next()) {
      if (status === DecodeStatus.badLength) return this.#badLength(decoder.badLength);
      if (this.reader !== null) {
        if (!this.reader.onFrame(decoder)) return;
      } else if (this.#events !== null) this.#logIn(decoder, this.#events);
      else return;
    }
  }

  #badLength(length: number): void {
    if (this.reader !== null) return this.reader.onBadLength(length);
    const what =
      length === HTTP_AS_LENGTH
        ? 'is an HTTP server; to connect through an HTTP proxy, use a ws:// or wss:// URL'
        : `sent an invalid frame length of ${length} bytes`;
    const error = new KeyvalError('KV_BAD_FRAME', `${this.route.endpoint} ${what}`);
    if (length === HTTP_AS_LENGTH) withReason(error, { kind: 'http-server' });
    this.#fail({ error, kind: 'dropped' });
  }

  #logIn(decoder: FrameDecoder, events: LoginEvents): void {
    this.#endStep();
    let welcome: Welcome | null = null;
    try {
      const { opcode, buffer, bodyStart, bodyEnd } = decoder;
      if (opcode === CHAL)
        this.#backoff = new LoginBackoff(this.route, this.#parts, buffer.subarray(bodyStart, bodyEnd));
      if (opcode === CHAL && this.#password !== null) return this.#prove(this.#password, decoder);
      welcome = (this.#caller as Caller).received(decoder, this.queue.frames);
      if (welcome === null) return;
      this.#password?.checkNode(welcome.proof);
      this.#backoff?.onAccepted();
      events.onWelcome(this, welcome);
    } catch (failure) {
      if (!(failure instanceof KeyvalError)) throw failure;
      const error =
        failure.code === 'KV_VERSION'
          ? withUpgradeAdvice(this.route, failure)
          : (this.#password?.refused(failure) ?? failure);
      this.#backoff?.onFailed(error);
      const kind = error.code === 'KV_UNREACHABLE' || error.code === 'KV_DEADLINE' ? 'unreachable' : 'refused';
      return this.#fail({ error, kind, ...(welcome === null ? {} : { clusterId: welcome.clusterId }) });
    }
    this.#endLogin();
  }

  /**
   * Replies to the node's login challenge (CHAL) with a password proof, which is computed asynchronously.
   * @throws KeyvalError if the challenge is invalid.
   */
  #prove(password: PasswordLogin, { buffer, bodyStart, bodyEnd }: FrameDecoder): void {
    password.reply([(this.#caller as Caller).helloBody, Uint8Array.from(buffer.subarray(bodyStart, bodyEnd))]).then(
      (proof) => {
        if (proof === null || this.#events === null) return;
        // The node may have rejected this password for another client while scrypt was running.
        const error = this.#backoff?.recentRejection();
        if (error) return this.#fail({ error, kind: 'refused' });
        const { frames } = this.queue;
        frames.begin(PROV, 0);
        frames.bytes(proof, 0, proof.length);
        frames.end();
      },
      (cause) => {
        const error = new KeyvalError('KV_INTERNAL', `the password could not be hashed: ${cause}`, { cause });
        this.#fail({ error, kind: 'dropped' });
      },
    );
  }

  #endLogin(): void {
    this.#events = null;
    this.#loginTimer?.cancel();
    this.#password?.ended();
  }

  #fail(failure: LoginFailure): void {
    const events = this.#events;
    this.abandon();
    events?.onFailure(this, failure);
  }

  /** Closes the connection without emitting any further events. */
  abandon(): void {
    this.#endLogin();
    this.reader = null;
    this.#dialling?.abort();
    this.#channel?.destroy();
  }

  drained(): void {
    this.#queue?.drained();
  }

  ended(cause: Error | null): void {
    this.#queue?.close();
    if (this.reader !== null) return this.reader.onEnded(cause);
    if (this.#events !== null) this.#fail({ error: brokenConnection(this.route.endpoint, cause), kind: 'dropped' });
  }
}

export function brokenConnection(endpoint: string, cause: Error | null): KeyvalError {
  const text = `${endpoint}: the connection broke${cause === null ? '' : `: ${cause.message}`}`;
  return new KeyvalError('KV_UNREACHABLE', text, { cause });
}

/** Adds the node and the way forward to the rejection of a login for its protocol version. */
function withUpgradeAdvice({ endpoint, target = endpoint }: Route, cause: KeyvalError): KeyvalError {
  const advice = 'If the node runs keyval 0.4.0 or older, use a client of 0.5.0 until every node runs 0.5.0 or newer';
  return new KeyvalError('KV_VERSION', `${target}: ${cause.message}. ${advice}`, { cause });
}

/** Returns the user name to send in the login request (HELO), or undefined for a login with the shared secret. */
function userNameOf({ user, secret, tls }: LinkOptions): string | undefined {
  if (user) return user.name;
  const hasCertificate = (tls?.texts.cert ?? tls?.files.cert) !== undefined;
  return secret === null && hasCertificate ? BY_CERTIFICATE : undefined;
}
