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

export interface Heard {
  readonly opcode: string;
  readonly messageId: number;
  readonly body: Buffer;
}

/** Frames that nobody has asked for yet. */
const UNREAD_MAX = 1000;
const CONNECT_TIMEOUT_MS = 10_000;
const ANSWER_MS = 10_000;
/** With it begin the ids of all sessions of attackers: what one connection has prepared another may use. */
export const OWNER: Buffer = Buffer.from('attacker');

/** Body of the HELO of an attacker: a client of the present version, unless `parts` say otherwise. */
export function hello({ role = 0, ...parts }: HelloParts = {}): Buffer {
  return plainHello({ version: PROTOCOL_VERSION, name: 'hostile', role, owner: role === 0 ? OWNER : null, ...parts });
}

export interface WireOptions {
  /** Where it connects from: each address has some 28,000 ports of its own. */
  readonly from?: string;
  /** Bytes that are read ahead while nobody takes them. */
  readonly readAheadBytes?: number;
  /** It speaks TLS, and trusts this authority. */
  readonly caFile?: string | undefined;
}

export class Wire {
  readonly socket: Socket;
  readonly openedAtMs: number = performance.now();
  closedAtMs = 0;
  /** Frames that came, in all and by opcode; FAIL by its code. */
  frames = 0;
  readonly kinds: Map<string, number> = new Map();
  /** The last FAIL. */
  failure: Heard | null = null;
  /** Takes each frame instead of the queue of `next`. */
  onFrame: ((heard: Heard) => void) | null = null;
  readonly #unread: Heard[] = [];
  readonly #news: EventEmitter = new EventEmitter().setMaxListeners(0);
  readonly #decoder: FrameDecoder = new FrameDecoder();

  private constructor(socket: Socket) {
    this.socket = socket;
    socket.on('data', (chunk: Buffer) => {
      this.#decoder.push(chunk);
      while (this.#decoder.next() === DecodeStatus.frame) this.#heard();
      this.#news.emit('news');
    });
    socket.on('error', () => undefined); // a reset is one way to be closed
    socket.on('close', () => {
      this.closedAtMs = performance.now();
      this.#news.emit('news');
    });
  }

  /** `address`: host:port. */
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

  /** Connects and logs in without a secret. @throws Error saying what came instead of WLCM */
  static async login(
    address: string,
    parts: HelloParts = {},
    options: WireOptions = {},
  ): Promise<{ wire: Wire; welcome: Welcome }> {
    const wire = await Wire.connect(address, options);
    const heard = await wire.request('HELO', 0, hello(parts));
    if (heard?.opcode === 'WLCM') return { wire, welcome: decodeWelcome(heard.body) };
    wire.destroy();
    throw new Error(`expected WLCM, got ${told(heard)}`);
  }

  get closed(): boolean {
    return this.closedAtMs > 0;
  }

  send(bytes: Uint8Array): void {
    if (!this.socket.destroyed && this.socket.writable) this.socket.write(bytes);
  }

  /** RST instead of FIN, whatever is under way. */
  reset(): void {
    this.socket.resetAndDestroy();
  }

  destroy(): void {
    this.socket.destroy();
  }

  /** The next frame; null when the connection closes, or nothing comes for `waitMs`. */
  async next(waitMs: number): Promise<Heard | null> {
    await this.until(() => this.#unread.length > 0 || this.closed, waitMs);
    return this.#unread.shift() ?? null;
  }

  /** Sends a request and gives its answer; frames of other message ids are passed over. */
  async request(
    opcode: string,
    messageId: number,
    body: Uint8Array,
    waitMs: number = ANSWER_MS,
  ): Promise<Heard | null> {
    this.send(frame(opcode, messageId, body));
    for (;;) {
      const heard = await this.next(waitMs);
      if (heard === null || heard.messageId === messageId) return heard;
    }
  }

  /** True when it is closed within `waitMs`. */
  untilClosed(waitMs: number): Promise<boolean> {
    return this.until(() => this.closed, waitMs);
  }

  /** True when so many frames have come within `waitMs`; false also when the connection closes before. */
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

  #heard(): void {
    const { opcode, messageId, buffer, bodyStart, bodyEnd } = this.#decoder;
    const heard = { opcode: opcodeName(opcode), messageId, body: Buffer.from(buffer.subarray(bodyStart, bodyEnd)) };
    this.frames += 1;
    this.kinds.set(codeIn(heard), (this.kinds.get(codeIn(heard)) ?? 0) + 1);
    if (heard.opcode === 'FAIL') this.failure = heard;
    if (this.onFrame !== null) this.onFrame(heard);
    else if (this.#unread.length < UNREAD_MAX) this.#unread.push(heard);
  }
}

/** The code in a FAIL; the opcode of anything else; `nothing`. */
export function codeIn(heard: Heard | null): string {
  if (heard === null) return 'nothing';
  return heard.opcode === 'FAIL' && heard.body.length >= 2 ? codeOfWire(heard.body.readUInt16BE(0)) : heard.opcode;
}

/** Code and text, for people. */
export function told(heard: Heard | null): string {
  if (heard?.opcode !== 'FAIL') return codeIn(heard);
  return `${codeIn(heard)} (${heard.body.toString('utf8', 2)})`;
}
