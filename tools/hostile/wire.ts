/** A raw connection for attacks. It sends arbitrary bytes to a node and parses the replies into frames. */
import { EventEmitter } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { codeOfWire } from '../../src/errors.ts';
import { DecodeStatus, FrameDecoder } from '../../src/protocol/frame-decoder.ts';
import { decodeWelcome, type Welcome } from '../../src/protocol/hello-codec.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import { opcodeName } from '../../src/protocol/opcode.ts';
import { frame, type HelloParts, hello as plainHello } from '../../test/helpers/bodies.ts';
import { resetSocket } from '../reset-socket.ts';

export interface ReceivedFrame {
  readonly opcode: string;
  readonly messageId: number;
  readonly body: Buffer;
}

/** The maximum number of received frames that are queued for `next`. Further frames are discarded. */
const UNREAD_MAX = 1000;
const CONNECT_TIMEOUT_MS = 10_000;
const ANSWER_MS = 10_000;
/**
 * The prefix of all session IDs in the attacks. A connection may use only sessions with the prefix that it declared at
 * login, so sharing one prefix lets any attacking connection use any of these sessions.
 */
export const OWNER: Buffer = Buffer.from('attacker');

/**
 * Returns the body of a HELO frame, by default that of a client. A node's HELO has the current protocol version, because
 * the cluster rejects an older one before it checks the other fields.
 */
export function hello({ role = 0, ...parts }: HelloParts = {}): Buffer {
  const ofRole = role === 0 ? { owner: OWNER } : { version: PROTOCOL_VERSION };
  return plainHello({ name: 'hostile', role, ...ofRole, ...parts });
}

export const HELO: Buffer = frame('HELO', 0, hello());

export interface WireOptions {
  /** The source address. Each address has about 28,000 ephemeral ports. */
  readonly from?: string;
  /** The number of bytes that the socket buffers while it is paused. */
  readonly readAheadBytes?: number;
  /** If set, the connection uses TLS and trusts this CA certificate. */
  readonly caFile?: string | undefined;
}

export class Wire {
  readonly socket: Socket;
  closed = false;
  /** The number of received frames, in total and by opcode. FAIL frames are counted by error code. */
  frames = 0;
  readonly kinds: Map<string, number> = new Map();
  /** The most recent FAIL frame. */
  failure: ReceivedFrame | null = null;
  /** If set, each received frame is passed to this callback instead of being queued for `next()`. */
  onFrame: ((reply: ReceivedFrame) => void) | null = null;
  readonly #unread: ReceivedFrame[] = [];
  readonly #news: EventEmitter = new EventEmitter().setMaxListeners(0);
  readonly #decoder: FrameDecoder = new FrameDecoder();

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on('data', (chunk: Buffer) => {
      this.#decoder.push(chunk);
      while (this.#decoder.next() === DecodeStatus.frame) this.#onDecoded();
      this.#news.emit('news');
    });
    socket.on('error', () => undefined); // A reset is handled like any other close.
    socket.on('close', () => {
      this.closed = true;
      this.#news.emit('news');
    });
  }

  /** Opens a connection to `host:port`. */
  static connect(address: string, { from, readAheadBytes, caFile }: WireOptions = {}): Promise<Wire> {
    const [host = '', port] = address.split(':');
    return new Promise((resolve, reject) => {
      const options = { host, port: Number(port), noDelay: true, timeout: CONNECT_TIMEOUT_MS };
      const socket = connect({
        ...options,
        ...(from === undefined ? {} : { localAddress: from }),
        ...(readAheadBytes === undefined ? {} : { highWaterMark: readAheadBytes }),
      });
      socket.once('error', reject);
      socket.once('timeout', () => socket.destroy(new Error(`no connection to ${address}`)));
      socket.once('connect', () => {
        socket.setTimeout(0);
        resolve(new Wire(caFile ? connectTls({ socket, host, ca: readFileSync(caFile) }) : socket));
      });
    });
  }

  /** Connects and logs in without a secret. Throws unless the node accepts the login with a WLCM frame. */
  static async login(
    address: string,
    parts: HelloParts = {},
    options: WireOptions = {},
  ): Promise<{ wire: Wire; welcome: Welcome }> {
    const wire = await Wire.connect(address, options);
    const reply = await wire.request('HELO', 0, hello(parts));
    if (reply?.opcode === 'WLCM') return { wire, welcome: decodeWelcome(reply.body) };
    wire.destroy();
    throw new Error(`expected WLCM, got ${describeReply(reply)}`);
  }

  send(bytes: Uint8Array): void {
    if (!this.socket.destroyed && this.socket.writable) this.socket.write(bytes);
  }

  /** Closes the connection with a TCP reset, and discards any data in flight. */
  reset(): void {
    resetSocket(this.socket);
  }

  destroy(): void {
    this.socket.destroy();
  }

  /** Returns the next frame, or null if the connection closes or no frame arrives within `waitMs`. */
  async next(waitMs: number): Promise<ReceivedFrame | null> {
    await this.until(() => this.#unread.length > 0 || this.closed, waitMs);
    return this.#unread.shift() ?? null;
  }

  /** Sends a request and returns its reply. Frames with other message IDs are discarded. */
  async request(
    opcode: string,
    messageId: number,
    body: Uint8Array,
    waitMs: number = ANSWER_MS,
  ): Promise<ReceivedFrame | null> {
    this.send(frame(opcode, messageId, body));
    for (;;) {
      const reply = await this.next(waitMs);
      if (reply === null || reply.messageId === messageId) return reply;
    }
  }

  /** Returns true if the connection closes within `waitMs`. */
  untilClosed(waitMs: number): Promise<boolean> {
    return this.until(() => this.closed, waitMs);
  }

  /** Returns true if the total number of received frames reaches `count` before `waitMs` or a close. */
  async untilFrames(count: number, waitMs: number): Promise<boolean> {
    await this.until(() => this.frames >= count || this.closed, waitMs);
    return this.frames >= count;
  }

  until(reached: () => boolean, waitMs: number): Promise<boolean> {
    if (reached()) return Promise.resolve(true);
    return new Promise((resolve) => {
      const end = (isReached: boolean): void => {
        clearTimeout(timer);
        this.#news.off('news', look);
        resolve(isReached);
      };
      const look = (): void => {
        if (reached()) end(true);
      };
      const timer = setTimeout(end, waitMs, false);
      this.#news.on('news', look);
    });
  }

  #onDecoded(): void {
    const { opcode, messageId, buffer, bodyStart, bodyEnd } = this.#decoder;
    const reply = { opcode: opcodeName(opcode), messageId, body: Buffer.from(buffer.subarray(bodyStart, bodyEnd)) };
    this.frames += 1;
    this.kinds.set(codeIn(reply), (this.kinds.get(codeIn(reply)) ?? 0) + 1);
    if (reply.opcode === 'FAIL') this.failure = reply;
    if (this.onFrame !== null) this.onFrame(reply);
    else if (this.#unread.length < UNREAD_MAX) this.#unread.push(reply);
  }
}

/** Returns the error code of a FAIL frame, the opcode of any other frame, or `nothing` for null. */
export function codeIn(reply: ReceivedFrame | null): string {
  if (reply === null) return 'nothing';
  return reply.opcode === 'FAIL' && reply.body.length >= 2 ? codeOfWire(reply.body.readUInt16BE(0)) : reply.opcode;
}

/** Describes a reply for a report, including the message of an error. */
export function describeReply(reply: ReceivedFrame | null): string {
  if (reply?.opcode !== 'FAIL') return codeIn(reply);
  return `${codeIn(reply)} (${reply.body.toString('utf8', 2)})`;
}
