/**
 * Relays one client connection to another member, for a client that cannot reach that member itself (R25).
 *
 *      client ── HELO, target B ──► this node ── HELO, on behalf of the user ──► B
 *             ◄── B's WLCM, with this node's proof ──
 *
 * This node authenticates the client. It then logs in at the target with the cluster secret and names the user, so the
 * target applies that user's permissions and its own limits. From then on frames pass in both directions unchanged. The
 * relay keeps no state about requests, so a failure looks to both ends like a broken connection.
 */
import type { Channel } from '../../base/ports.ts';
import { codes, KeyvalError } from '../../errors.ts';
import { writeFail } from '../../protocol/client-codec.ts';
import { type Hello, HelloFlag, Role, type Welcome } from '../../protocol/hello-codec.ts';
import { CLIENT_FRAME_LENGTH_MAX, FRAME_LENGTH_MAX } from '../../protocol/limits.ts';
import { Caller } from '../../protocol/login.ts';
import { FAIL, FRAG } from '../../protocol/opcode.ts';
import type { Connection, FrameHandler } from '../connection/connection.ts';
import type { Connections } from '../connection/connections.ts';
import type { NodeContext } from '../context.ts';
import type { Peer } from '../peers/peer.ts';

/**
 * The timeout for connecting and logging in to the relay's target. It is shorter than the client's own login timeout.
 */
const TARGET_TIMEOUT_MS = 4500;

export interface RelayRequest {
  /** The authenticated connection of the client. */
  readonly client: Connection;
  readonly hello: Hello;
  readonly target: string;
  /** Completes the client's login. */
  sendWelcome(welcome: Welcome): void;
}

export class Relay implements FrameHandler {
  readonly #context: NodeContext;
  readonly #connections: Connections;
  readonly #request: RelayRequest;
  readonly #caller: Caller;
  #upstream: Connection | null = null;
  #hasFailed = false;

  constructor(context: NodeContext, connections: Connections, request: RelayRequest) {
    const { client, hello } = request;
    const { settings, ports } = context;
    this.#context = context;
    this.#connections = connections;
    this.#request = request;
    const fields = {
      role: Role.client,
      flags: hello.flags & (HelloFlag.routes | HelloFlag.internal),
      version: Math.min(hello.version, settings.own.protocolVersion),
      cluster: hello.cluster,
      name: hello.name,
      owner: hello.owner,
      peer: null,
      onBehalfOf: client.user?.name ?? '',
      origin: client.channel.remoteAddress,
    };
    this.#caller = new Caller(fields, settings.secret, ports.crypto, ports.random);
  }

  /**
   * Takes over the client's connection and connects to the target node. `peer` is the target, or null if the target is
   * not a member of the cluster.
   */
  start(peer: Peer | null): void {
    const { client, target } = this.#request;
    const { transport, timers } = this.#context.ports;
    client.handler = this;
    client.name = `${client.name} (relayed to ${target})`;
    this.#connections.addRelayed(client);
    if (peer === null) return this.#unreachable('the target is not a member of the cluster');
    peer.isInUse = true;
    if (peer.state !== 'up') return this.#unreachable(peer.reason);
    client.loginTimer = timers.after(TARGET_TIMEOUT_MS, () =>
      this.#unreachable(`no login within ${TARGET_TIMEOUT_MS} ms`),
    );
    transport
      .connect(peer.address, (channel) => this.#onConnected(channel), TARGET_TIMEOUT_MS)
      .catch((cause: unknown) => this.#unreachable(cause instanceof Error ? cause.message : String(cause)));
  }

  #onConnected(channel: Channel): Connection {
    const { client } = this.#request;
    const upstream = this.#connections.dialled(channel, this, FRAME_LENGTH_MAX);
    upstream.name = client.name;
    upstream.userId = client.userId;
    this.#upstream = upstream;
    this.#connections.addRelayed(upstream);
    if (client.closed || this.#hasFailed) upstream.endSoon();
    else this.#caller.start(upstream.frames);
    return upstream;
  }

  frame(from: Connection): void {
    const { partner, decoder } = from;
    if (partner === null) return from === this.#upstream ? this.#logIn(from) : from.destroy();
    if (partner.closed) return;
    // A slow reader of a large value gets as much time from the relay as from the target.
    if (decoder.opcode === FRAG) partner.queue.chunkBytes += decoder.bodyEnd - decoder.bodyStart;
    const { frames } = partner;
    frames.begin(decoder.opcode, decoder.messageId);
    frames.bytes(decoder.buffer, decoder.bodyStart, decoder.bodyEnd);
    frames.end();
  }

  #logIn(upstream: Connection): void {
    const { client, target, hello } = this.#request;
    try {
      const welcome = this.#caller.received(upstream.decoder, upstream.frames);
      if (welcome === null || client.closed || this.#hasFailed) return;
      client.loggedIn();
      client.decoder.lengthMax = CLIENT_FRAME_LENGTH_MAX;
      client.decoder.acceptsLongFrames = client.user === null && (hello.flags & HelloFlag.internal) !== 0;
      client.partner = upstream;
      upstream.partner = client;
      this.#request.sendWelcome({ ...welcome, relayedBy: this.#context.settings.address });
    } catch (error) {
      if (!(error instanceof KeyvalError)) throw error;
      this.#fail(new KeyvalError(error.code, `${target}: ${error.message}`));
    }
  }

  #unreachable(reason: string): void {
    const text = `${this.#context.settings.address} cannot relay to ${this.#request.target}: ${reason}`;
    this.#fail(new KeyvalError('KV_UNREACHABLE', text));
  }

  #fail({ code, message }: KeyvalError): void {
    const { client } = this.#request;
    if (this.#hasFailed || client.closed) return;
    this.#hasFailed = true;
    client.loggedIn();
    writeFail(client.frames, FAIL, 0, codes[code].wire, message);
    client.endSoon();
    this.#upstream?.destroy();
  }

  /**
   * Reports an invalid frame length to the client. Both connections of the relay close afterwards, and the target never
   * sees the invalid frame.
   */
  badLength(from: Connection, length: number): void {
    if (from !== this.#request.client) return;
    const text = `invalid frame length ${length}; frames must be 8 to ${from.decoder.lengthMax} bytes`;
    writeFail(from.frames, FAIL, 0, codes.KV_BAD_FRAME.wire, text);
  }

  closed(connection: Connection): void {
    this.#connections.relayedClosed(connection);
    if (connection.partner !== null) connection.partner.endSoon();
    else if (connection === this.#request.client) this.#upstream?.destroy();
    else this.#unreachable('the connection closed during the login');
  }
}
