/** Tests the client's merge of a range against the node's page encoder, without a network in between. */
import test from 'ava';
import { Arena } from '../../../src/base/arena.ts';
import { hashSlot, partitionOfSlot } from '../../../src/base/hash-slot.ts';
import { Prng } from '../../../src/base/prng.ts';
import type { NodeLink } from '../../../src/client/connection/node-link.ts';
import { stringCodec } from '../../../src/client/input/codecs.ts';
import { type KeySpan, spanOf } from '../../../src/client/requests/key-span.ts';
import { RangePages } from '../../../src/client/requests/range-pages.ts';
import type { RangeOptions } from '../../../src/client/requests/scan.ts';
import { readEntries } from '../../../src/client/requests/scan-entries.ts';
import { KeyTable } from '../../../src/keyspace/key-table.ts';
import type { ReplyTarget } from '../../../src/node/connection/reply.ts';
import { writeRangePage } from '../../../src/node/partition/range-page.ts';
import { checkRange, RANGE_PARTITION_COUNT } from '../../../src/protocol/range-codec.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { encoded } from '../../helpers/encode.ts';
import fc from '../../helpers/fast-check.ts';

class Cluster {
  partitions: number;
  requests = 0;
  partitionsRequested = 0;
  entriesSent = 0;
  /** Decides whether a node includes a partition that is not the first of its request. */
  canList: () => boolean = () => true;
  /** Replaces the body of each reply. */
  reply: Uint8Array | null = null;
  readonly #tables: KeyTable[];
  readonly #links: NodeLink[];

  constructor(partitions: number, nodes: number, keys: Iterable<string>) {
    const arena = new Arena();
    this.partitions = partitions;
    this.#tables = Array.from({ length: partitions }, () => new KeyTable(arena));
    this.#links = Array.from({ length: nodes }, () => ({}) as NodeLink);
    for (const key of keys) this.set(key, true);
  }

  linkOf(partition: number): NodeLink {
    return this.#links[partition % this.#links.length] as NodeLink;
  }

  set(text: string, exists: boolean): void {
    const key = Buffer.from(text);
    const keys = this.#tables[partitionOfSlot(hashSlot(key, 0, key.length), this.partitions)] as KeyTable;
    const slot = keys.put(key, 0, key.length, key, 0, 0, 1, 1, 0);
    if (!exists) keys.remove(slot);
  }

  /** Reads a range to its end or to its limit, and calls `betweenPages` after each page. */
  async list(options: RangeOptions, betweenPages = (): void => undefined): Promise<string[]> {
    const { limit = Number.POSITIVE_INFINITY, pageSize = 1000 } = options;
    const reader = {
      flags: 0,
      pageSize,
      request: async (_partition: number, body: Uint8Array) => this.#serve(body),
      decode: (body: Uint8Array, start: number, count: number) => {
        this.entriesSent += count;
        return readEntries(body, start, count, stringCodec, false);
      },
    };
    const pages = new RangePages(this, reader, spanOf(options) as KeySpan);
    const keys: string[] = [];
    while (keys.length < limit) {
      const page = await pages.next(limit - keys.length);
      if (page.length === 0) break;
      keys.push(...page.map(({ key }) => key));
      betweenPages();
    }
    return keys.slice(0, limit);
  }

  #serve(body: Uint8Array): Uint8Array {
    if (checkRange(body, 0, body.length) < 0) throw new Error('the client sent an invalid request');
    this.requests += 1;
    this.partitionsRequested += Buffer.from(body).readUInt16BE(RANGE_PARTITION_COUNT);
    const reads = { canListNow: () => this.canList() };
    const primaries = this.#tables.map((keys) => ({ state: { keys }, reads, logTimeMs: () => 0 }));
    const frame = encoded((frames) => writeRangePage({ frames } as ReplyTarget, 1, primaries, body, 0, body.length));
    return this.reply ?? decodeOne(frame).body;
  }
}

const text = fc.string({ unit: fc.constantFrom('\0', 'a', 'b', '{', '}'), minLength: 1, maxLength: 6 });

/** Lists a range while half of the keys come and go, and compares the result with a sorted array. */
function agreesWithModel(key: fc.Arbitrary<string>, keysMax: number): fc.Property<unknown> {
  const input = fc.record({
    keys: fc.uniqueArray(key, { maxLength: keysMax, size: 'max' }),
    bounds: fc.array(key, { maxLength: 2 }),
    prefix: fc.oneof(fc.constantFrom('', '', 'a', '{a}'), key),
    reverse: fc.boolean(),
    pageSize: fc.integer({ min: 1, max: 40 }),
    partitions: fc.constantFrom(1, 4, 32, 512),
    nodes: fc.integer({ min: 1, max: 3 }),
    seed: fc.nat(),
  });
  return fc.property(input, async ({ keys, bounds, partitions, nodes, seed, ...options }) => {
    const random = new Prng(seed);
    const [from = '', to] = bounds.sort();
    const cluster = new Cluster(partitions, nodes, keys);
    cluster.canList = () => seed % 2 === 0 || random.below(10) > 0;
    const changing = keys.filter((_, at) => at % 2 === 1);
    const listed = await cluster.list({ ...options, from, ...(to !== undefined && { to }) }, () => {
      for (const one of changing) if (random.below(4) === 0) cluster.set(one, random.below(2) === 0);
    });
    const expected = keys
      .filter((one) => one.startsWith(options.prefix) && one >= from && (to === undefined || one < to))
      .filter((one) => !changing.includes(one) || listed.includes(one))
      .sort();
    if (options.reverse) expected.reverse();
    return listed.length === expected.length && listed.every((one, at) => one === expected[at]);
  });
}

test('range() returns keys in sorted order while keys change between pages', async (t) => {
  await t.notThrowsAsync(fc.assert(agreesWithModel(text, 150), { seed: 1, numRuns: 150 }));
});

test('range() pages correctly through keys of up to 65,535 bytes that share a long prefix', async (t) => {
  const long = fc.tuple(fc.constantFrom(0, 20_000, 65_535), text).map(([length, end]) => end.padStart(length, 'a'));
  await t.notThrowsAsync(fc.assert(agreesWithModel(long, 20), { seed: 2, numRuns: 8 }));
});

const NUMBERED = Array.from({ length: 8000 }, (_, number) => `key:${String(number).padStart(5, '0')}`);

test('range() sends only one request to each primary if few keys match', async (t) => {
  const cluster = new Cluster(32, 3, NUMBERED);
  t.deepEqual(await cluster.list({ prefix: 'key:0012' }), NUMBERED.slice(120, 130));
  t.like(cluster, { requests: 3, entriesSent: 10 });
});

test('a range query with a limit of 1,000 over 32 partitions transfers fewer than 2,000 entries in total', async (t) => {
  for (const isMerged of [true, false]) {
    const cluster = new Cluster(32, 3, NUMBERED);
    cluster.canList = () => isMerged;
    t.deepEqual(await cluster.list({ from: 'key:02000', limit: 1000 }), NUMBERED.slice(2000, 3000));
    t.true(cluster.entriesSent < (isMerged ? 1250 : 2000), `${cluster.entriesSent} entries`);
  }
});

test('range() queries only one partition if its prefix or bounds contain a complete hash tag', async (t) => {
  const cluster = new Cluster(32, 3, ['a{x}1', 'a{x}2', 'a{xy}1', 'a{}1']);
  t.deepEqual(await cluster.list({ prefix: 'a{x}' }), ['a{x}1', 'a{x}2']);
  t.deepEqual(await cluster.list({ from: 'a{x}2', to: 'a{x}3' }), ['a{x}2']);
  t.is(cluster.partitionsRequested, 2);
  t.deepEqual(await cluster.list({ prefix: 'a{x' }), ['a{xy}1', 'a{x}1', 'a{x}2']);
  t.deepEqual(await cluster.list({ prefix: 'a{}' }), ['a{}1']);
});

test('range() fails if the number of partitions changes while it runs', async (t) => {
  const cluster = new Cluster(4, 1, NUMBERED);
  const shrink = (): void => {
    cluster.partitions = 2;
  };
  await t.throwsAsync(cluster.list({}, shrink), { code: 'KV_RESTARTED' });
});

test('a range fails with KV_BAD_FRAME on a reply that is truncated or makes no progress', async (t) => {
  const entry = [0, 1, ...new Array<number>(18).fill(0), 0x61];
  const replies = {
    'more without an entry': [1, 0, 0, 0, 0],
    'the same key again': [1, 0, 1, 0, 0, ...entry],
    'the first partition is skipped': [0, 0, 0, 0, 1, 0, 0],
    'truncated partitions': [0, 0, 0, 0, 1],
    'truncated entries': [0, 0, 2, 0, 0, ...entry],
  };
  for (const [name, reply] of Object.entries(replies)) {
    const cluster = new Cluster(2, 1, []);
    cluster.reply = Uint8Array.from(reply);
    await t.throwsAsync(cluster.list({}), { code: 'KV_BAD_FRAME' }, name);
  }
});
