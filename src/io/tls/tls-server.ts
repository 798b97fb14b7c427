/** Performs the server side of TLS handshakes on sockets passed in by the acceptor. */
import { constants } from 'node:crypto';
import { Socket } from 'node:net';
import { createServer, type SecureContextOptions, type Server, TLSSocket } from 'node:tls';
import type { TlsTexts } from '../../base/ports.ts';
import { usage } from '../../errors.ts';
import type { SocketChannel, SocketParts } from '../net/socket-channel.ts';
import type { ClientExpiry } from './client-expiry.ts';
import { certificateFault, contextOptions, reasonOf } from './tls-context.ts';

/**
 * The maximum number of concurrent TLS handshakes, each of which holds OpenSSL buffers. At the limit, the oldest
 * handshake is aborted, so that stalled clients cannot lock others out.
 */
export const HANDSHAKES_MAX = 512;

interface Handshake {
  readonly channel: SocketChannel;
  readonly done: (secured: Socket) => void;
}

export class TlsServer {
  /** True if the node rejects connections without TLS. */
  readonly isRequired: boolean;
  readonly #server: Server;
  readonly #clients: ClientExpiry | null;
  readonly #handshakes: WeakMap<Socket, Handshake> = new WeakMap();
  /**
   * Sockets waiting for a handshake, grouped by remote host. Hosts are served round-robin, so that a flood from one
   * host does not delay the others.
   */
  readonly #waiting: Map<string | undefined, Set<Socket>> = new Map();
  readonly #inProgress: Set<Socket> = new Set();
  #isScheduled = false;

  constructor(texts: TlsTexts, isRequired: boolean, clients: ClientExpiry | null = null) {
    requireParentField();
    this.isRequired = isRequired;
    this.#clients = clients;
    this.#server = createServer({
      ...serverOptions(texts),
      // Request client certificates only if a CA is configured. Public CAs must not be able to authenticate users.
      requestCert: texts.ca !== undefined,
      // Client certificates are optional. A client with an invalid one gets an explanation after the handshake.
      rejectUnauthorized: false,
    });
    trustIntermediates(this.#server, texts);
    this.#server.on('secureConnection', (secured) => this.#onSecured(secured));
    this.#server.on('tlsClientError', (error, secured) => {
      const channel = this.#handshakeOf(secured)?.channel;
      if (channel !== undefined) channel.tlsFault = `the TLS handshake failed: ${reasonOf(error)}`;
      secured.destroy();
    });
  }

  /** Replaces the certificate, key and CAs used for future handshakes. */
  use(texts: TlsTexts): void {
    this.#server.setSecureContext(serverOptions(texts));
    trustIntermediates(this.#server, texts);
  }

  /**
   * Queues a TLS handshake. On success, moves the channel to the TLS socket and calls `done`. On failure, the channel
   * ends and its `tlsFault` holds the reason.
   */
  secure(socket: Socket, channel: SocketChannel, done: Handshake['done']): void {
    channel.isInHandshake = true;
    channel.tlsFault = 'the TLS handshake was not finished';
    socket.allowHalfOpen = false;
    this.#handshakes.set(socket, { channel, done });
    const queue = this.#waiting.get(socket.remoteAddress) ?? new Set();
    queue.add(socket.once('close', () => queue.delete(socket)));
    this.#waiting.set(socket.remoteAddress, queue);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => this.#startNext());
  }

  /**
   * Starts the next queued handshake. Only one starts per event-loop turn, because each computes a signature and a
   * burst of them would delay requests and heartbeats.
   */
  #startNext(): void {
    this.#isScheduled = false;
    const [first] = this.#waiting;
    if (first === undefined) return;
    const [host, queue] = first;
    const [socket] = queue;
    this.#waiting.delete(host);
    if (socket !== undefined) queue.delete(socket);
    if (queue.size > 0) this.#waiting.set(host, queue);
    if (socket?.destroyed === false) this.#start(socket);
    this.#schedule();
  }

  #start(socket: Socket): void {
    this.#inProgress.add(socket.once('close', () => this.#inProgress.delete(socket)));
    const [oldest] = this.#inProgress;
    if (this.#inProgress.size > HANDSHAKES_MAX) oldest?.destroy();
    this.#server.emit('connection', socket);
  }

  #handshakeOf(secured: TLSSocket): Handshake | undefined {
    return this.#handshakes.get((secured as SocketParts)._parent as Socket);
  }

  #onSecured(secured: TLSSocket): void {
    const handshake = this.#handshakeOf(secured);
    if (handshake === undefined) return void secured.destroy();
    const { channel, done } = handshake;
    this.#inProgress.delete((secured as SocketParts)._parent as Socket);
    secured.allowHalfOpen = true;
    secured.disableRenegotiation();
    channel.isInHandshake = false;
    channel.tlsFault = null;
    channel.moveTo(secured);
    identify(secured, channel, this.#clients);
    done(secured);
  }
}

/**
 * Returns the server's TLS options. Session tickets are disabled if client certificates are in use: a resumed session
 * is not verified again and gets a new ticket, so an expired certificate would work forever.
 */
function serverOptions(texts: TlsTexts): SecureContextOptions {
  return { ...contextOptions(texts), ...(texts.ca !== undefined && { secureOptions: constants.SSL_OP_NO_TICKET }) };
}

interface ServerInternals {
  readonly _sharedCreds?: { readonly context?: { setAllowPartialTrustChain?(): void } };
}

/**
 * Makes the server accept intermediate CAs as trust anchors. `tls.Server` does not forward the option
 * `allowPartialTrustChain` to its context, so it is set on the context directly.
 */
function trustIntermediates(server: Server, { ca }: TlsTexts): void {
  if (ca === undefined) return;
  const context = (server as ServerInternals)._sharedCreds?.context;
  if (context?.setAllowPartialTrustChain === undefined)
    throw missingField('setAllowPartialTrustChain, which --tls-ca needs');
  context.setAllowPartialTrustChain();
}

/** Checks the only link from a TLS socket to the socket that it wraps. Without it, no handshake could finish. */
function requireParentField(): void {
  const plain = new Socket();
  const secured = new TLSSocket(plain, { isServer: true });
  const hasField = (secured as SocketParts)._parent === plain;
  secured.destroy();
  if (!hasField) throw missingField('TLSSocket._parent');
}

function missingField(name: string): Error {
  return usage(`cannot serve TLS, because this runtime lacks ${name}; use Node.js 26`);
}

function identify(secured: TLSSocket, channel: SocketChannel, clients: ClientExpiry | null): void {
  const certificate = secured.getPeerX509Certificate();
  if (certificate === undefined) return;
  if (!secured.authorized) {
    channel.tlsFault = `the client's certificate ${certificateFault(String(secured.authorizationError), "the node's --tls-ca")}`;
    return;
  }
  clients?.add(certificate, secured);
  // A certificate with several common names identifies no user.
  const name: unknown = certificate.toLegacyObject().subject?.CN;
  channel.certificateName = typeof name === 'string' ? name : null;
}
