/**
 * Attacks by clients that request a lot of data and never read the replies. The node must apply backpressure instead of
 * buffering the replies without limit.
 */

import { connect } from '../../../src/index.ts';
import { BATCH_FRAMES_MAX } from '../../../src/protocol/limits.ts';
import { frame, getk, range } from '../../../test/helpers/bodies.ts';
import { partitionOfKey } from '../../chaos/watch.ts';
import { poll } from '../../until.ts';
import { type Attack, type AttackContext, keysOf, patience, pause } from '../attack.ts';
import { describeReply, Wire } from '../wire.ts';

const INLINE_BYTES = 64 * 1024;
const LARGE_BYTES = 8 * 1024 * 1024;
/** The number of requests that each connection sends in one write. */
const GETS = 20_000;
const CONNECTIONS = 8;
const NOTHING = Buffer.alloc(0);

interface Asking extends Pick<Attack, 'name' | 'does'> {
  /** The size of the requested value. */
  readonly bytes?: number;
  /** Returns the bytes that each connection sends. */
  asked(key: string, partitions: number): Buffer;
  readonly readsEveryMs?: number;
}

function many(count: number, one: (id: number) => Buffer): Buffer {
  return Buffer.concat(Array.from({ length: count }, (_, index) => one(index + 1)));
}

function gets(count: number, key: string): Buffer {
  return many(count, (id) => frame('GETK', id, getk(key)));
}

/** Several connections send requests and read few or no replies. The node must keep serving other clients. */
function askingAttack({ name, does, bytes = INLINE_BYTES, asked, readsEveryMs }: Asking): Attack {
  const run = async (context: AttackContext): Promise<void> => {
    const { tally, nodes, seconds } = context;
    const [address = ''] = nodes;
    await using stored = await store(address, bytes);
    const wires = await Promise.all(Array.from({ length: CONNECTIONS }, () => neverReading(address)));
    for (const wire of wires) wire.send(asked(stored.key, stored.partitions));
    tally.attempts += wires.length;
    const { wire: other } = await Wire.login(address);
    const endMs = performance.now() + seconds * 1000;
    for (let id = 1; performance.now() < endMs; id += 1) {
      const pong = await other.request('PING', id, NOTHING, patience.hangMs);
      if (pong === null) tally.hung('another client is not answered');
      await pause(readsEveryMs ?? 50);
      if (readsEveryMs !== undefined) for (const wire of wires) wire.socket.read(1);
    }
    tally.dropped += wires.filter(({ closed }) => closed).length;
    for (const wire of [...wires, other]) wire.reset();
  };
  return { name, does: `opens ${CONNECTIONS} connections, each of which ${does}`, run };
}

interface Stored extends AsyncDisposable {
  readonly key: string;
  readonly partitions: number;
}

/** Stores a value of the given size on the attacked node, and deletes it on disposal. */
async function store(address: string, bytes: number): Promise<Stored> {
  const { wire, welcome } = await Wire.login(address);
  wire.destroy();
  const [key] = keysOf(welcome.table, 1, `much ${bytes} `) as [string];
  const client = await connect(address);
  await client.put(key, 'm'.repeat(bytes));
  const remove = async (): Promise<void> => {
    await client.delete(key);
    await client.close();
  };
  return { key, partitions: welcome.table.partitions, [Symbol.asyncDispose]: remove };
}

async function neverReading(address: string): Promise<Wire> {
  const { wire } = await Wire.login(address, {}, { readAheadBytes: 1 });
  wire.socket.pause();
  return wire;
}

const asking: readonly Asking[] = [
  {
    name: 'never-read-gets',
    does: `requests a 64 KiB value ${GETS} times and reads no replies`,
    asked: (key) => gets(GETS, key),
  },
  {
    name: 'never-read-large',
    does: 'requests an 8 MiB value 2,000 times and reads no replies',
    bytes: LARGE_BYTES,
    asked: (key) => gets(2000, key),
  },
  {
    name: 'never-read-ranges',
    does: `requests ${GETS} range pages and reads no replies`,
    asked: (key, partitions) =>
      many(GETS, (id) => frame('RNGE', id, range({ partitions: [partitionOfKey(key, partitions)] }))),
  },
  {
    name: 'never-read-batches',
    does: 'sends 20 full batches of gets for a 64 KiB value and reads no replies',
    asked: (key) => many(20, () => frame('BTCH', 0, gets(BATCH_FRAMES_MAX, key))),
  },
  {
    name: 'read-byte-a-second',
    does: `requests a 64 KiB value ${GETS} times and reads one byte per second`,
    asked: (key) => gets(GETS, key),
    readsEveryMs: 1000,
  },
];

/** After this time, a node closes a connection that reads nothing or has not completed a frame. */
const STUCK_MS = 30_000;

const stuckPeers: Attack = {
  name: 'stuck-peers',
  does: 'opens connections that read no replies or never finish a frame; the node must close them after 30 s',
  async run({ tally, nodes }) {
    const [address = ''] = nodes;
    await using stored = await store(address, INLINE_BYTES);
    const { wire: other } = await Wire.login(address);
    const before = await clientsOf(other);
    const unfinished = frame('PING', 1, Buffer.alloc(100)).subarray(0, 50);
    const wires = await Promise.all(Array.from({ length: 2 * CONNECTIONS }, () => neverReading(address)));
    for (const [index, wire] of wires.entries()) wire.send(index % 2 === 0 ? gets(1000, stored.key) : unfinished);
    tally.attempts += wires.length;
    const startMs = performance.now();
    // A socket that does not read cannot see that it was closed, so the attack queries the node's connection count.
    const countLeft = async (): Promise<number> => Math.max(0, (await clientsOf(other)) - before);
    await pause(500);
    const left = await poll(countLeft, (count) => count === 0, {
      timeoutMs: STUCK_MS + 2 * patience.lateMs - 500,
      intervalMs: 500,
    });
    tally.dropped += wires.length - left;
    tally.expect(left === 0, `${left} are still there`);
    tally.notes.push(`gone after ${Math.round(performance.now() - startMs)} ms`);
    for (const wire of [...wires, other]) wire.reset();
  },
};

async function clientsOf(wire: Wire): Promise<number> {
  const reply = await wire.request('STAT', 1, NOTHING, patience.hangMs);
  if (reply?.opcode !== 'STAD') throw new Error(`STAT was answered by ${describeReply(reply)}`);
  return (JSON.parse(reply.body.toString()) as { connections: number }).connections;
}

export const neverRead: readonly Attack[] = [stuckPeers, ...asking.map(askingAttack)];
