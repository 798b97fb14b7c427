import test from 'ava';
import type { ClusterMap } from '../../src/cluster/cluster-map.ts';
import { decodeCommand, decodeMap, encodeCommand, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import type { Command } from '../../src/cluster/commands.ts';
import { applyCommand } from '../../src/cluster/reducer.ts';
import fc from '../helpers/fast-check.ts';
import { after, down, join, mapOf, mapWith, NOW_MS, partitionOf, remove, restart } from './support/cluster-maps.ts';

const utf8 = new TextEncoder();
const jsonOf = (bytes: Uint8Array): unknown => JSON.parse(new TextDecoder().decode(bytes));
const bytesOf = (json: unknown): Uint8Array => utf8.encode(JSON.stringify(json));

const busy: ClusterMap = after(
  mapOf(4, { partitions: 8, onLoss: 'empty', isNew: false }),
  down(0),
  restart(2),
  join(9, { role: 'witness', zone: 'hall "7" ü', address: '[fe80::1%eth0]:6234' }),
  down(3),
  remove(3),
);
const lost: ClusterMap = after(mapWith(2, { isr: [0] }), restart(1));

const slot = fc.integer({ min: 0, max: 0xfffe });
const slotOrNobody = fc.integer({ min: 0, max: 0xffff });
const whole = fc.maxSafeNat();
const epoch = fc.integer({ min: 0, max: 0xffff_ffff });
const nowMs = fc.integer({ min: 0, max: 2 ** 48 - 1 });
const incarnation = fc
  .bigInt({ min: 0n, max: 2n ** 64n - 1n })
  .map((incarnation) => incarnation.toString(16).padStart(16, '0'));
const partition = fc.integer({ min: 0, max: 16_383 });
const at = { partition, version: whole };
const commands: fc.Arbitrary<Command> = fc.oneof(
  fc.record({
    kind: fc.constant('join' as const),
    id: fc.integer({ min: 0, max: 2 ** 48 - 1 }),
    incarnation,
    address: fc.constantFrom('a:1', '10.0.0.1:6234', '[::1]:6234'),
    zone: fc.string({ maxLength: 100, unit: 'binary' }),
    role: fc.constantFrom('data' as const, 'witness' as const),
    nowMs,
    protocolVersion: fc.integer({ min: 1, max: 0xffff }),
  }),
  fc.record({
    kind: fc.constant('upgrade' as const),
    clusterVersion: fc.integer({ min: 2, max: 0xffff }),
    members: fc.array(fc.record({ slot, incarnation, protocolVersion: fc.integer({ min: 1, max: 0xffff }) })),
    min: fc.nat(7),
    onLoss: fc.constantFrom('stop' as const, 'empty' as const, 'auto' as const),
  }),
  fc.record({
    kind: fc.constant('settings' as const),
    min: fc.option(fc.nat(7)),
    onLoss: fc.option(fc.constantFrom('stop' as const, 'empty' as const, 'auto' as const)),
    primaries: fc.option(fc.constantFrom('together' as const, 'spread' as const)),
    replaceAfterMs: fc.option(fc.nat(1_000_000)),
    replicas: fc.option(fc.integer({ min: 1, max: 7 })),
  }),
  fc.record(
    {
      kind: fc.constant('settings' as const),
      min: fc.option(fc.nat(7)),
      onLoss: fc.constant(null),
      primaries: fc.constant(null),
      replaceAfterMs: fc.constant(null),
      replicas: fc.constant(null),
      countsDowntime: fc.boolean(),
      eviction: fc.constant('lru' as const),
      storeMergeMs: fc.oneof(fc.nat(300_000), fc.constant('size' as const)),
    },
    { requiredKeys: ['kind', 'min', 'onLoss', 'primaries', 'replaceAfterMs', 'replicas'] },
  ),
  fc.record({
    kind: fc.constant('place' as const),
    since: whole,
    targets: fc.array(fc.record({ ...at, target: fc.array(slot, { maxLength: 7 }) })),
  }),
  fc.record({ kind: fc.constantFrom('down' as const, 'up' as const), slot, incarnation, nowMs }),
  fc.record({ kind: fc.constant('drain' as const), slot, incarnation, to: fc.option(slotOrNobody) }),
  fc.record({ kind: fc.constant('drop' as const), slot, incarnation, nowMs, mayLose: fc.boolean() }),
  fc.record({ kind: fc.constantFrom('leaving' as const, 'remove' as const), slot, incarnation, nowMs }),
  fc.record({
    kind: fc.constantFrom('shrink' as const, 'expand' as const),
    ...at,
    epoch,
    by: slotOrNobody,
    members: fc.array(fc.record({ slot, incarnation }), { maxLength: 4 }),
  }),
  fc.record({ kind: fc.constant('hand-over' as const), ...at, epoch, by: slotOrNobody, to: slot }),
  fc.record({ kind: fc.constant('retarget' as const), ...at, target: fc.array(slot, { maxLength: 7 }) }),
  fc.record({ kind: fc.constant('revive' as const), ...at, nowMs }),
  fc.record({ kind: fc.constant('touch' as const), ...at }),
);

test('a cluster map survives an encoding round trip and encodes to the same bytes again', (t) => {
  for (const clusterMap of [mapOf(1), busy, lost]) {
    const bytes = encodeMap(clusterMap);
    const back = decodeMap(bytes);
    t.deepEqual(back, clusterMap);
    t.deepEqual(encodeMap(back as ClusterMap), bytes);
  }
});

test('every cluster command survives an encoding round trip', async (t) => {
  await fc.assert(fc.property(commands, (command) => t.deepEqual(decodeCommand(encodeCommand(command)), command)));
});

test('applying a random cluster command never throws, and the resulting cluster map survives encoding', async (t) => {
  await fc.assert(
    fc.property(commands, fc.constantFrom(mapOf(1), busy, lost), (command, clusterMap) => {
      const { clusterMap: next } = applyCommand(clusterMap, command);
      t.deepEqual(decodeMap(encodeMap(next)), next);
    }),
  );
});

test('decoding arbitrary bytes as a cluster map or command never throws and rejects malformed input', async (t) => {
  const json = fc.jsonValue({ maxDepth: 4 }).map(bytesOf);
  const begun = fc
    .tuple(fc.constantFrom('join', 'down', 'shrink', 'touch', 'retarget', 'toString'), fc.array(fc.jsonValue()))
    .map(([kind, rest]) => bytesOf([kind, ...rest]));
  await fc.assert(
    fc.property(fc.oneof(fc.uint8Array(), json, begun), (bytes) => {
      t.is(decodeMap(bytes), null);
      const command = decodeCommand(bytes);
      if (command !== null) t.deepEqual(decodeCommand(encodeCommand(command)), command);
    }),
  );
  t.is(decodeCommand(utf8.encode('["touch",1,1')), null);
  t.is(decodeCommand(Uint8Array.of(0xff, 0xfe)), null);
});

/** Yields the JSON value with each of its elements in turn replaced or omitted. */
function* broken(value: unknown, instead: unknown): Generator<unknown> {
  yield instead;
  if (!Array.isArray(value)) return;
  for (const [i, item] of value.entries()) for (const other of broken(item, instead)) yield value.with(i, other);
  for (const i of value.keys()) yield value.toSpliced(i, 1);
  yield [...value, instead];
}

for (const instead of [-1, 0.5, 'x', null, {}, true, 2 ** 60]) {
  test(`when any field of an encoded cluster map or command is replaced by ${JSON.stringify(instead)}, decoding either fails or preserves the data exactly`, (t) => {
    const good = after(lost, down(1));
    for (const json of broken(jsonOf(encodeMap(good)), instead)) {
      const clusterMap = decodeMap(bytesOf(json));
      // Some mutations are valid, such as a different string or a shorter list.
      if (clusterMap !== null) t.deepEqual(jsonOf(encodeMap(clusterMap)), json);
    }
    const examples: Command[] = [
      join(1),
      {
        kind: 'shrink',
        partition: 0,
        version: 1,
        epoch: 1,
        by: 0,
        members: [{ slot: 1, incarnation: '0'.repeat(16) }],
      },
      { kind: 'hand-over', partition: 0, version: 1, epoch: 1, by: 0, to: 1 },
      { kind: 'retarget', partition: 0, version: 1, target: [1] },
    ];
    for (const command of examples) {
      for (const json of broken(jsonOf(encodeCommand(command)), instead)) {
        const back = decodeCommand(bytesOf(json));
        if (back !== null) t.deepEqual(jsonOf(encodeCommand(back)), json);
      }
    }
    t.is(decodeMap(bytesOf(instead)), null);
  });
}

test('decodeMap rejects a cluster map that is internally inconsistent', (t) => {
  const clusterMap = mapWith(3, {});
  const entry = partitionOf(clusterMap);
  const wrong: Partial<typeof entry>[] = [
    { primary: 9 },
    { isr: [1, 2] },
    { isr: [0, 0] },
    { isr: [0, 9] },
    { eligible: [0] },
    { target: [1, 1] },
    { target: [5] },
    { version: 2 },
    { firstEpoch: entry.epoch + 1 },
    { isr: [], primary: 0xffff },
    { lost: { sinceMs: NOW_MS, keepers: [], waitMs: 0 } },
  ];
  for (const change of wrong) {
    t.is(decodeMap(encodeMap({ ...clusterMap, partitions: [{ ...entry, ...change }] })), null, JSON.stringify(change));
  }
  const twin = { ...clusterMap.members[1], slot: 0 };
  t.is(decodeMap(encodeMap({ ...clusterMap, members: clusterMap.members.with(0, twin as never) })), null);
  t.is(decodeMap(encodeMap({ ...clusterMap, partitions: [] })), null);
  const aged = { ...clusterMap.members[0], joinedAt: 2 };
  t.is(decodeMap(encodeMap({ ...clusterMap, members: clusterMap.members.with(0, aged as never) })), null);
});

test('a cluster map with 16,384 partitions encodes to less than two megabytes', (t) => {
  const clusterMap = after(mapOf(7, { partitions: 16_384 }), down(0), down(1));
  const bytes = encodeMap(clusterMap);
  t.true(bytes.length < 2_000_000, `${bytes.length} bytes`);
  t.deepEqual(decodeMap(bytes)?.partitions.at(-1), clusterMap.partitions.at(-1));
});
