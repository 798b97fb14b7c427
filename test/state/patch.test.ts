/** The transaction operation `patch` (Y7), on a simulated cluster. All times are virtual. */

import test from 'ava';
import type { Client } from '../../src/client/client.ts';
import { Attempt } from '../../src/client/transactions/attempt.ts';
import { encodeSteps, type Step } from '../../src/client/transactions/operations.ts';
import { AtomicKind, areValidOperations, operationsIn } from '../../src/protocol/atomic-codec.ts';
import { encodePatch, PATCH_KEEPS_TTL, type PatchPart } from '../../src/protocol/patch-codec.ts';
import { operationsPayload, u48 } from '../helpers/bodies.ts';
import { nodeOf, replicaVerdicts, synced } from '../node/support/coordination.ts';
import { nearClient } from '../node/support/readers.ts';
import { LOCAL_BEHIND, SHARED_THROUGH, scenario } from '../node/support/stored-cluster.ts';

async function commit(kv: Client, ...steps: Step[]): Promise<bigint> {
  return (await new Attempt(kv.transactionParts(undefined), null).commit(steps, [])).revision;
}

const HOUR = 3_600_000;
const MIB = 2 ** 20;
const ONE_NODE = { nodes: 1 };

const range = (start: number, end: number): PatchPart => ({ start, end });

function patch(key: string, revision: bigint, oldLength: number, parts: PatchPart[], ttlMs = PATCH_KEEPS_TTL): Step {
  return { kind: AtomicKind.patch, key, ttlMs, argument: encodePatch(revision, oldLength, parts) };
}

test('patches are invalid above 1 MiB each or 4 MiB together, with an excessive TTL, and in a multi-get', (t) => {
  const patches = (count: number, length: number, ttlMs = 0): Step[] =>
    Array.from({ length: count }, (_, at) => patch(`k${at}`, 1n, length, [range(0, length)], ttlMs));
  const isValid = (steps: Step[], isRead = false): boolean => {
    const bytes = operationsPayload(
      steps.map((one) => [one.kind, one.key, Buffer.concat([u48(one.ttlMs), one.argument])]),
    );
    return areValidOperations(bytes, 0, bytes.length, isRead);
  };
  t.true(isValid(patches(4, MIB)));
  t.false(isValid(patches(5, MIB)));
  t.false(isValid(patches(1, MIB + 1)));
  t.false(isValid(patches(1, 1, 2 ** 47 + 1)));
  t.false(isValid(patches(1, 1), true));
  t.throws(() => encodeSteps(patches(5, MIB)), { code: 'KV_TOO_LARGE' });
});

test('a patch needs the permissions to read and to write its key', (t) => {
  const bytes = encodeSteps([patch('a', 1n, 0, [])]);
  const key = operationsIn(bytes, 0, bytes.length);
  t.true(key.next() && key.isRead && key.isWrite);
});

scenario(
  'a patch retains, sets or removes the TTL while its value changes between small and large',
  ONE_NODE,
  async (t, { client: kv }) => {
    let revision = await kv.put('a', 'abcd', { ttlMs: HOUR });
    const edit = async (oldLength: number, parts: PatchPart[], ttlMs?: number): Promise<unknown> => {
      revision = await commit(kv, patch('a', revision, oldLength, parts, ttlMs));
      const entry = await kv.getEntry('a');
      return [entry?.value, entry?.ttlMs && Math.round(entry.ttlMs / HOUR)];
    };
    t.deepEqual(await edit(4, [range(2, 4), Buffer.from('-'), range(0, 2)]), ['cd-ab', 1]);
    t.deepEqual(await edit(5, Array(20_000).fill(range(0, 5)), 3 * HOUR), ['cd-ab'.repeat(20_000), 3]);
    t.deepEqual(await edit(100_000, [range(99_997, 100_000)], 0), ['-ab', null]);
    t.deepEqual(await edit(3, []), ['', null]);
  },
);

scenario(
  'a transaction writes nothing if its patched key was replaced, has expired, has another length or is ephemeral',
  ONE_NODE,
  async (t, c) => {
    const kv = c.client;
    const valid = patch('other', await kv.put('other', 'abc'), 3, []);
    const fails = (step: Step, code = 'KV_CONFLICT') => t.throwsAsync(commit(kv, valid, step), { code });
    const replaced = await kv.put('a', 'old');
    const revision = await kv.put('a', 'new', { ttlMs: 500 });
    await fails(patch('a', replaced, 3, [range(0, 1)]));
    await fails(patch('a', revision, 9, [range(0, 9)]));
    await fails(patch('a', revision, 3, [range(0, 9)]), 'KV_BAD_REQUEST');
    await c.sleep(600);
    await fails(patch('a', revision, 3, []));
    await fails(patch('a', 0n, 0, []));
    const lock = await kv.lock('held');
    await fails(patch('held', await lock.put('up', { ephemeral: true }), 2, []), 'KV_FENCED');
    t.deepEqual(await c.content(), { other: 'abc', held: 'up' });
  },
);

scenario(
  'memory limits count the result of a patch, unless it adds neither length nor a TTL',
  ONE_NODE,
  async (t, c) => {
    const kv = c.client;
    const revision = await kv.put('a', 'x'.repeat(8192));
    const { memory } = nodeOf(c.primary).context;
    const full = { code: 'KV_OUT_OF_MEMORY' };
    memory.remeasure();
    Object.assign(memory.limits, { writes: memory.chargedBytes + MIB / 2 });
    await t.throwsAsync(commit(kv, patch('a', revision, 8192, Array(128).fill(range(0, 8192)))), full);
    Object.assign(memory.limits, { writes: 0, deadlines: 0 });
    await t.throwsAsync(commit(kv, patch('a', revision, 8192, [range(0, 8192), range(0, 1)])), full);
    await t.throwsAsync(commit(kv, patch('a', revision, 8192, [], HOUR)), full);
    const next = await commit(kv, patch('a', revision, 8192, [Buffer.from('y'), range(1, 8192)]));
    await commit(kv, patch('a', next, 8192, [range(0, 2)]));
    t.is(await kv.get('a'), 'yx');
  },
);

scenario('uncommitted patches count with their results as backlog and memory on every replica', {}, async (t, c) => {
  const steps: Step[] = [];
  for (const key of 'abcdef')
    steps.push(patch(key, await c.client.put(key, 'x'.repeat(8192)), 8192, Array(128).fill(range(0, 8192))));
  const contexts = [c.primary, c.backups[0]].map((seat) => nodeOf(seat).context);
  const usedBytes = (): number[] =>
    contexts.map(({ memory }) => {
      memory.remeasure();
      return memory.usedBytes;
    });
  const before = usedBytes();
  const reconnect = c.cutOff(c.backups[1]);
  const commits = Promise.all(steps.map((step) => commit(c.client, step)));
  await c.sleep(100);
  t.deepEqual(
    usedBytes().map((bytes, at) => Math.round((bytes - (before[at] as number)) / MIB)),
    [1, 1],
  );
  reconnect();
  await commits;
  await c.sleep(1000);
  t.deepEqual(
    contexts.map(({ replicas }) => replicas[0]?.unbuiltBytes),
    [0, 0],
  );
});

scenario('a patched value reaches watches and cached copies', {}, async (t, c) => {
  const { client } = await nearClient(c);
  const revision = await c.client.put('a', 'hello');
  const watch = await synced(c, { key: 'a' });
  t.is(await client.get('a'), 'hello');
  await commit(c.client, patch('a', revision, 5, [Buffer.from('j'), range(1, 5)]));
  await c.sleep(50);
  t.is(await client.get('a'), 'jello');
  t.regex(watch.take().join(), /^[^,]*jello$/);
});

scenario(
  'each patch applies once on all replicas through failovers, snapshots and a restart from the store',
  { stores: [LOCAL_BEHIND, SHARED_THROUGH] },
  async (t, c) => {
    const kv = c.client;
    let isDone = false;
    const writers = [10, 32_000, 70_000].map(async (size) => {
      const key = `k${size}`;
      let value = ''.padEnd(size, 'abcdefg');
      let revision = await kv.put(key, value);
      for (let count = 0; !isDone; count += 1) {
        const parts = [range(3, value.length), Buffer.from(`${count},`), range(0, 3)];
        revision = await commit(kv, patch(key, revision, value.length, parts));
        value = `${value.slice(3)}${count},${value.slice(0, 3)}`;
        await c.sleep(10);
      }
      return [key, value];
    });
    for (let failovers = 0; failovers < 2; failovers += 1) {
      await c.sleep(100);
      const { primary } = c;
      // The backups have the patch, so its client resends one that the next primary has applied.
      while (
        !c.backups.every((seat) => nodeOf(seat).context.replicas[0]?.unbuiltBytes) ||
        !nodeOf(primary).context.replicas[0]?.unbuiltBytes
      )
        await c.sleep(0.1);
      c.kill([primary]);
      await c.sleep(2000);
      await c.start([primary]);
      await c.until(() => nodeOf(primary).dataPlane.catchUp.receiver.installed > 0);
    }
    await c.sleep(100);
    isDone = true;
    const expected = Object.fromEntries(await Promise.all(writers));
    await c.stored();
    t.deepEqual(await replicaVerdicts(c), ['same']);
    await c.killAndStart();
    t.deepEqual(await c.content(), expected);
  },
);
