import test from 'ava';
import type { Channel, ChannelHandler } from '../../../src/base/ports.ts';
import { flap, impair } from '../../../src/testing/cluster/lasting-faults.ts';
import { MachineClock } from '../../../src/testing/world/sim-clock.ts';
import type { LinkQuality } from '../../../src/testing/world/sim-link.ts';
import { SimNetwork } from '../../../src/testing/world/sim-network.ts';
import { SimProcess } from '../../../src/testing/world/sim-process.ts';
import { World } from '../../../src/testing/world/world.ts';
import fc from '../../helpers/fast-check.ts';

const QUALITY: LinkQuality = { delayMs: 1, jitterMs: 1, bytesPerMs: 1000, tears: 0.2 };
const ADDRESS = { host: 'b', port: 1 };

/** One end of a connection. It records what it receives. */
class Side implements ChannelHandler {
  channel: Channel | null = null;
  readonly bytes: number[] = [];
  readonly chunks: Uint8Array[] = [];
  drains = 0;
  finishes = 0;
  ends: (Error | null)[] = [];

  received(chunk: Uint8Array): void {
    this.bytes.push(...chunk);
    this.chunks.push(chunk);
  }

  drained(): void {
    this.drains += 1;
  }

  finished(): void {
    this.finishes += 1;
    this.channel?.end();
  }

  ended(error: Error | null): void {
    this.ends.push(error);
  }
}

/** Two machines with a connection between them. */
class Pair {
  readonly world: World;
  readonly network: SimNetwork;
  readonly a: SimProcess;
  readonly b: SimProcess;
  readonly near: Side = new Side();
  readonly far: Side = new Side();
  failure: Error | null = null;

  constructor(seed: number, quality: LinkQuality = QUALITY, roomBytes = 4096) {
    this.world = new World(seed);
    this.network = new SimNetwork(this.world, { quality, roomBytes, giveUpMs: 1000 });
    [this.a, this.b] = [this.#process(1, 'a'), this.#process(2, 'b')];
  }

  #process(number: number, host: string): SimProcess {
    const machine = new MachineClock(this.world, 1, 0);
    return new SimProcess(this.world, this.network, number, { name: host, host, machine, timersLateMs: 0 });
  }

  listen(): void {
    this.network.listen('b:1', this.b, (channel) => {
      this.far.channel = channel;
      return this.far;
    });
  }

  connect(): void {
    const handlerOf = (channel: Channel): Side => {
      this.near.channel = channel;
      return this.near;
    };
    this.a.transport.connect(ADDRESS, handlerOf, 3000).catch((error: Error) => {
      this.failure = error;
    });
  }

  static async connected(seed = 1, quality?: LinkQuality, roomBytes?: number): Promise<Pair> {
    const pair = new Pair(seed, quality, roomBytes);
    pair.listen();
    pair.connect();
    await pair.world.run(100);
    return pair;
  }
}

function codeOf(error: Error | null | undefined): string | undefined {
  return (error as NodeJS.ErrnoException | null | undefined)?.code;
}

test('the simulated network delivers bytes intact and in order, however it splits, merges or delays them', async (t) => {
  await fc.assert(
    fc.property(
      fc.nat(),
      fc.array(fc.tuple(fc.integer({ min: 0, max: 3000 }), fc.integer({ min: 0, max: 5 })), { maxLength: 12 }),
      async (seed, writes) => {
        const pair = await Pair.connected(seed, { ...QUALITY, tears: 0.5 }, 1500);
        const sent: number[] = [];
        for (const [size, waitMs] of writes) {
          const bytes = Uint8Array.from({ length: size }, (_, at) => (sent.length + at) & 255);
          sent.push(...bytes);
          pair.near.channel?.write(bytes);
          await pair.world.run(waitMs);
        }
        pair.near.channel?.end();
        await pair.world.run(10_000);
        t.deepEqual(pair.far.bytes, sent);
        t.is(pair.far.finishes, 1);
        t.deepEqual([pair.near.ends, pair.far.ends], [[null], [null]]);
      },
    ),
    { numRuns: 40 },
  );
});

test("a simulated socket reads the caller's buffer lazily, so changing it before 'drain' changes the sent bytes", async (t) => {
  const pair = await Pair.connected(1, QUALITY, 1000);
  const bytes = new Uint8Array(3000).fill(1);
  t.false(pair.near.channel?.write(bytes));
  bytes.fill(2, 1000); // This deliberately changes the buffer before it has drained, which callers must not do.
  await pair.world.run(1000);
  t.is(pair.near.drains, 1);
  t.is(pair.far.bytes.filter((byte) => byte === 1).length, 1000);
  t.is(pair.far.bytes.filter((byte) => byte === 2).length, 2000);
  t.true(pair.near.channel?.write(new Uint8Array(10)));
});

test('the simulated network overwrites a receive buffer after the data handler returns, to expose use-after-free', async (t) => {
  const pair = await Pair.connected();
  pair.near.channel?.write(new Uint8Array([1, 2, 3]));
  await pair.world.run(100);
  t.deepEqual(pair.far.bytes, [1, 2, 3]);
  t.false([...(pair.far.chunks[0] as Uint8Array)].includes(1));
});

test('a paused reader applies backpressure to the writer in the simulated network', async (t) => {
  const pair = await Pair.connected(1, QUALITY, 1000);
  pair.far.channel?.pause();
  pair.near.channel?.write(new Uint8Array(5000));
  await pair.world.run(60_000);
  t.is(pair.far.bytes.length, 0);
  t.is(pair.near.drains, 0);
  pair.far.channel?.resume();
  await pair.world.run(1000);
  t.is(pair.far.bytes.length, 5000);
  t.is(pair.near.drains, 1);
});

test('a one-way network partition delays the bytes in that direction until it heals', async (t) => {
  const pair = await Pair.connected();
  pair.network.cut('a', 'b');
  pair.near.channel?.write(new Uint8Array([7]));
  pair.far.channel?.write(new Uint8Array([8]));
  await pair.world.run(500);
  t.deepEqual([pair.far.bytes, pair.near.bytes], [[], [8]]);
  pair.network.heal('a', 'b');
  await pair.world.run(2000);
  t.deepEqual(pair.far.bytes, [7]);
});

test('a long network partition ends a connection with ETIMEDOUT on one side and ECONNRESET on the other', async (t) => {
  const pair = await Pair.connected();
  pair.network.cut('a', 'b');
  pair.near.channel?.write(new Uint8Array([7]));
  await pair.world.run(5000);
  t.is(codeOf(pair.near.ends[0]), 'ETIMEDOUT');
  t.is(pair.far.ends.length, 0);
  pair.network.heal('a', 'b');
  pair.far.channel?.write(new Uint8Array([8]));
  await pair.world.run(1000);
  t.is(codeOf(pair.far.ends[0]), 'ECONNRESET');
  t.is(pair.network.counters.timeouts, 1);
});

test('a killed process closes its simulated connections, but a power loss leaves them half-open', async (t) => {
  for (const silently of [false, true]) {
    const pair = await Pair.connected();
    pair.b.crash(silently);
    await pair.world.run(1000);
    t.is(pair.near.finishes, silently ? 0 : 1);
    if (!silently) continue;
    pair.near.channel?.write(new Uint8Array([1]));
    await pair.world.run(500);
    pair.network.machineUp('b');
    await pair.world.run(3000);
    t.is(codeOf(pair.near.ends[0]), 'ECONNRESET');
  }
});

test('a connection to a paused process succeeds, and its data is delivered when the process resumes', async (t) => {
  const pair = new Pair(1);
  pair.listen();
  pair.b.pause();
  pair.connect();
  await pair.world.run(100);
  t.not(pair.near.channel, null);
  t.is(pair.far.channel, null);
  pair.near.channel?.write(new Uint8Array([5]));
  await pair.world.run(100);
  pair.b.resume();
  await pair.world.run(100);
  t.deepEqual(pair.far.bytes, [5]);
});

test('a simulated connect succeeds only if there is a listener and it becomes reachable in time', async (t) => {
  const refused = new Pair(1);
  refused.connect();
  await refused.world.run(100);
  t.is(codeOf(refused.failure), 'ECONNREFUSED');

  const late = new Pair(1);
  late.listen();
  late.network.cut('b', 'a');
  late.connect();
  await late.world.run(5000);
  t.regex(late.failure?.message ?? '', /no connection within 3000 ms/);

  const healed = new Pair(1);
  healed.listen();
  healed.network.cut('a', 'b');
  healed.connect();
  await healed.world.run(500);
  healed.network.heal('a', 'b');
  await healed.world.run(1500);
  t.not(healed.near.channel, null);
});

test('a simulated connection reset delivers ECONNRESET once to each side', async (t) => {
  const pair = await Pair.connected();
  t.is(pair.network.reset('a', 'b'), 1);
  await pair.world.run(100);
  t.deepEqual([codeOf(pair.near.ends[0]), codeOf(pair.far.ends[0])], ['ECONNRESET', 'ECONNRESET']);
  t.deepEqual([pair.near.ends.length, pair.far.ends.length], [1, 1]);
  t.true(pair.near.channel?.write(new Uint8Array([1])));
});

test('destroying a simulated socket still delivers the bytes in its send buffer', async (t) => {
  const pair = await Pair.connected();
  pair.near.channel?.write(new Uint8Array([1, 2]));
  pair.near.channel?.destroy();
  await pair.world.run(100);
  t.deepEqual(pair.far.bytes, [1, 2]);
  t.is(pair.far.finishes, 1);
  t.deepEqual(pair.near.ends, [null]);
});

test("the delayBytes() fault resets the sender's connection, yet its last bytes still reach the receiver later", async (t) => {
  const pair = await Pair.connected();
  pair.network.delayBytes(5000);
  let sent = 0;
  for (; pair.network.counters.delayed === 0; sent += 1) {
    await pair.world.run(10);
    pair.near.channel?.write(Uint8Array.of(sent));
  }
  await pair.world.run(5);
  t.deepEqual(pair.near.ends.map(codeOf), ['ECONNRESET']);
  t.is(pair.far.bytes.length, sent - 1);
  // A reply to the closed end does not reveal the break.
  pair.far.channel?.write(Uint8Array.of(0));
  await pair.world.run(5100);
  t.is(pair.far.bytes.length, sent);
  t.is(pair.far.finishes, 1);
});

/** Sends one byte and returns the simulated time until it arrives, rounded down to a multiple of 10 ms. */
async function transitMs({ world, near, far }: Pair): Promise<number> {
  const [sentMs, received] = [world.nowMs, far.bytes.length];
  near.channel?.write(Uint8Array.of(1));
  await world.run(60_000, () => far.bytes.length > received);
  return 10 * Math.floor((world.nowMs - sentMs) / 10);
}

test('an impaired link adds half of the round trip in one direction until the fault ends', async (t) => {
  const pair = await Pair.connected();
  const end = impair(pair.network, [['b', 'a']], { roundTripMs: 500 });
  t.is(await transitMs(pair), 250);
  end();
  t.is(await transitMs(pair), 0);
});

test('a lost packet is retransmitted after 200 ms, and the timeout doubles with each further loss', async (t) => {
  const pair = await Pair.connected();
  impair(pair.network, [['a', 'b']], { loss: 0.3 });
  const times = new Set<number>();
  for (let sent = 0; sent < 300; sent += 1) times.add(await transitMs(pair));
  t.deepEqual([...times].sort((a, b) => a - b).slice(0, 4), [0, 200, 600, 1400]);
});

test('a flapping link is cut at the start of each period until the fault ends', async (t) => {
  const { world, network } = new Pair(1);
  const end = flap(network, [['a', 'b']], 100, 300);
  world.schedule(null, 620, end);
  let states = '';
  await world.run(50);
  for (; world.nowMs < 1000; await world.run(100)) states += network.link('b', 'a').cut ? 'x' : '-';
  t.is(states, 'x--x------');
});

test('a forgotten connection is silent until both ends time out, while a new connection works', async (t) => {
  const pair = await Pair.connected();
  pair.network.forget('a', 'b');
  pair.near.channel?.write(Uint8Array.of(9));
  pair.connect();
  await pair.world.run(500);
  t.is(await transitMs(pair), 0);
  t.deepEqual([pair.near.ends, pair.far.ends], [[], []]);
  await pair.world.run(40_000);
  t.deepEqual(pair.far.bytes, [1]);
  t.deepEqual([...pair.near.ends, ...pair.far.ends].map(codeOf), ['ETIMEDOUT', 'ETIMEDOUT']);
});
