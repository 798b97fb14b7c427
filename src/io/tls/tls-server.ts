/** The node's side of TLS handshakes, on sockets that the acceptor hands over. */
import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer, type SecureContextOptions, type Server, type TLSSocket } from 'node:tls';
import type { TlsTexts } from '../../base/ports.ts';
import type { SocketChannel, SocketParts } from '../net/socket-channel.ts';
import { certificateFault, contextOptions, reasonOf } from './tls-context.ts';

/** Each holds buffers of OpenSSL. One more pushes out the oldest, so that silent callers lock nobody out. */
export const UNDER_WAY_MAX = 512;

interface Handshake {
  readonly channel: SocketChannel;
  readonly done: (secured: Socket) => void;
}

export class TlsServer {
  /** Connections without TLS are refused. */
  readonly isRequired: boolean;
  readonly #server: Server;
  readonly #handshakes: WeakMap<Socket, Handshake> = new WeakMap();
  /** By the caller's host. Hosts take turns, so that a crowd from one keeps no other client or node waiting. */
  readonly #waiting: Map<string | undefined, Set<Socket>> = new Map();
  readonly #underWay: Set<Socket> = new Set();
  #isScheduled = false;

  constructor(texts: TlsTexts, isRequired: boolean) {
    this.isRequired = isRequired;
    this.#server = createServer({
      ...serverOptions(texts),
      // The public authorities, which count where none is named, must not vouch for users.
      requestCert: texts.ca !== undefined,
      // A client needs no certificate, and one with a bad certificate is told why.
      rejectUnauthorized: false,
    });
    trustIntermediates(this.#server, texts);
    this.#server.on('secureConnection', (secured) => this.#secured(secured));
    this.#server.on('tlsClientError', (error, secured) => {
      const channel = this.#handshakeOf(secured)?.channel;
      if (channel !== undefined) channel.tlsFault = `the TLS handshake failed: ${reasonOf(error)}`;
      secured.destroy();
    });
  }

  /** For the handshakes from now on. */
  use(texts: TlsTexts): void {
    this.#server.setSecureContext(serverOptions(texts));
    trustIntermediates(this.#server, texts);
  }

  /** Moves the channel to a TLS socket and calls `done`; or the channel ends, with a `tlsFault`. */
  secure(socket: Socket, channel: SocketChannel, done: Handshake['done']): void {
    channel.isInHandshake = true;
    channel.tlsFault = 'the TLS handshake was not finished';
    socket.allowHalfOpen = false;
    this.#handshakes.set(socket, { channel, done });
    const line = this.#waiting.get(socket.remoteAddress) ?? new Set();
    line.add(socket.once('close', () => line.delete(socket)));
    this.#waiting.set(socket.remoteAddress, line);
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(() => this.#beginNext());
  }

  /** One a turn, for each costs a signature: a crowd that begins at once must not hold up requests and heartbeats. */
  #beginNext(): void {
    this.#isScheduled = false;
    const [first] = this.#waiting;
    if (first === undefined) return;
    const [host, line] = first;
    const [socket] = line;
    this.#waiting.delete(host);
    if (socket !== undefined) line.delete(socket);
    if (line.size > 0) this.#waiting.set(host, line);
    if (socket?.destroyed === false) this.#begin(socket);
    this.#schedule();
  }

  #begin(socket: Socket): void {
    this.#underWay.add(socket.once('close', () => this.#underWay.delete(socket)));
    const [oldest] = this.#underWay;
    if (this.#underWay.size > UNDER_WAY_MAX) oldest?.destroy();
    this.#server.emit('connection', socket);
  }

  #handshakeOf(secured: TLSSocket): Handshake | undefined {
    return this.#handshakes.get((secured as SocketParts)._parent as Socket);
  }

  #secured(secured: TLSSocket): void {
    const handshake = this.#handshakeOf(secured);
    if (handshake === undefined) return void secured.destroy();
    const { channel, done } = handshake;
    this.#underWay.delete((secured as SocketParts)._parent as Socket);
    secured.allowHalfOpen = true;
    secured.disableRenegotiation();
    channel.isInHandshake = false;
    channel.tlsFault = null;
    channel.moveTo(secured);
    identify(secured, channel);
    done(secured);
  }
}

/** A resumed session is not verified again and brings a new ticket, so a client's certificate would never expire. */
function serverOptions(texts: TlsTexts): SecureContextOptions {
  return { ...contextOptions(texts), ...(texts.ca !== undefined && { secureOptions: constants.SSL_OP_NO_TICKET }) };
}

interface ServerInternals {
  readonly _sharedCreds: { readonly context: { setAllowPartialTrustChain(): void } };
}

/** `tls.Server` does not pass the option `allowPartialTrustChain` on to its context, so it is set there directly. */
function trustIntermediates(server: Server, { ca }: TlsTexts): void {
  if (ca !== undefined) (server as unknown as ServerInternals)._sharedCreds.context.setAllowPartialTrustChain();
}

function identify(secured: TLSSocket, channel: SocketChannel): void {
  const certificate = secured.getPeerX509Certificate();
  if (certificate === undefined) return;
  if (!secured.authorized) {
    channel.tlsFault = `the client's certificate ${certificateFault(String(secured.authorizationError), "the node's --tls-ca")}`;
    return;
  }
  // Of several common names none counts.
  const name: unknown = certificate.toLegacyObject().subject?.CN;
  channel.certificateName = typeof name === 'string' ? name : null;
}
