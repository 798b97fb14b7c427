/** A UDP name server on loopback. It serves A, AAAA and SRV records, reports unknown names, and can stay silent. */
import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import type { ExecutionContext } from 'ava';

const TYPES: Readonly<Record<number, 'A' | 'AAAA' | 'SRV'>> = { 1: 'A', 28: 'AAAA', 33: 'SRV' };
const NO_SUCH_NAME = 3;
/** Points to the name of the question. */
const SAME_NAME = 0xc00c;

/** The data of an `A` record is an address such as 10.0.0.1, and that of an `SRV` record is host:port. */
export type Records = Partial<Record<'A' | 'AAAA' | 'SRV', readonly string[]>>;

export class DnsServer {
  /** The records by lower-case name. A test may change them at any time. */
  readonly zone: Map<string, Records>;
  /** While this is true, the server receives queries but does not reply. */
  isSilent = false;
  /** Names asked for, in order. */
  readonly asked: string[] = [];
  readonly #socket: Socket;

  private constructor(zone: Readonly<Record<string, Records>>, socket: Socket) {
    this.zone = new Map(Object.entries(zone));
    this.#socket = socket;
    socket.on('message', (message, { address, port }) => {
      if (!this.isSilent) socket.send(this.#answer(message), port, address);
    });
  }

  static async start(t: ExecutionContext, zone: Readonly<Record<string, Records>>, port = 0): Promise<DnsServer> {
    const socket = createSocket('udp4');
    socket.bind(port, '127.0.0.1');
    await once(socket, 'listening');
    t.teardown(() => socket.close());
    return new DnsServer(zone, socket);
  }

  get address(): string {
    return `127.0.0.1:${(this.#socket.address() as AddressInfo).port}`;
  }

  #answer(question: Buffer): Buffer {
    const end = question.indexOf(0, 12) + 5;
    const type = TYPES[question.readUInt16BE(end - 4)];
    const name = labelsOf(question.subarray(12, end - 4))
      .join('.')
      .toLowerCase();
    this.asked.push(name);
    const records = this.zone.get(name);
    const found = type === undefined ? [] : (records?.[type] ?? []);
    const header = Buffer.alloc(12);
    question.copy(header, 0, 0, 2);
    header.writeUInt16BE(0x8180 | (records === undefined ? NO_SUCH_NAME : 0), 2);
    header.writeUInt16BE(1, 4);
    header.writeUInt16BE(found.length, 6);
    const answers = found.map((text) => record(question.readUInt16BE(end - 4), dataOf(type as string, text)));
    return Buffer.concat([header, question.subarray(12, end), ...answers]);
  }
}

function labelsOf(bytes: Buffer): string[] {
  const labels: string[] = [];
  for (let at = 0; (bytes[at] ?? 0) > 0; at += 1 + (bytes[at] as number)) {
    labels.push(bytes.toString('latin1', at + 1, at + 1 + (bytes[at] as number)));
  }
  return labels;
}

function record(type: number, data: Buffer): Buffer {
  const head = Buffer.alloc(12);
  head.writeUInt16BE(SAME_NAME, 0);
  head.writeUInt16BE(type, 2);
  head.writeUInt16BE(1, 4);
  head.writeUInt16BE(data.length, 10); // This follows a TTL of 0.
  return Buffer.concat([head, data]);
}

function dataOf(type: string, text: string): Buffer {
  if (type === 'A') return Buffer.from(text.split('.').map(Number));
  if (type === 'AAAA')
    return Buffer.from(
      text.split(':').flatMap((group) => [Number.parseInt(group, 16) >> 8, Number.parseInt(group, 16) & 255]),
    );
  const [host = '', port = ''] = text.split(':');
  const labels = host.split('.').flatMap((label) => [label.length, ...Buffer.from(label)]);
  return Buffer.from([0, 10, 0, 5, Number(port) >> 8, Number(port) & 255, ...labels, 0]);
}
