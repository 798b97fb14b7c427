import { type UsageDocument, usageDocument } from '../../../src/documents/usage-json.ts';
import { forEachItem } from '../../../tools/load.ts';
import { ROUND_TRIP_10_MS } from '../../node/support/conditions.ts';
import { type StoredCluster, scenario } from '../../node/support/stored-cluster.ts';

const count = async (c: StoredCluster): Promise<UsageDocument> =>
  usageDocument(await c.client.admin().usage(Buffer.alloc(0)));

for (const partitions of [1, 4])
  scenario(
    `usage counts each key of ${partitions} partitions once if a primary fails midway`,
    { ...ROUND_TRIP_10_MS, partitions },
    async (t, c) => {
      // A page has fewer than 400 of these long keys.
      const keys = Array.from({ length: 4000 }, (_, index) => `a/${index}`.padEnd(1000, '.'));
      await forEachItem(keys, 200, (key) => c.client.put(key, ''));
      const { primary } = c;
      const counting = count(c);
      await c.sleep(13);
      c.kill([primary]);
      t.like(await counting, {
        complete: true,
        total: { keys: 4000 },
        prefixes: [{ bytes: 4_000_000, estimated: false }],
      });
      t.not(c.primary.address, primary.address, 'the count had to wait for the failover');
    },
  );

scenario(
  'usage is complete with a witness, even a dead one',
  { ...ROUND_TRIP_10_MS, partitions: 4, witness: 2 },
  async (t, c) => {
    for (const name of 'abcdefgh') await c.client.put(`a/${name}`, 'v');
    const expected = { complete: true, total: { keys: 8, bytes: 32 } };
    t.like(await count(c), expected);
    c.kill(c.seats.filter(({ isWitness }) => isWitness));
    t.like(await count(c), expected);
  },
);

scenario('usage is incomplete and names the primary if no node takes over', {}, async (t, c) => {
  await c.client.put('a', '');
  const { address } = c.primary;
  for (const seat of c.seats) c.cutOff(seat);
  await c.sleep(2000);
  t.like(
    await count(c),
    { complete: false, missing: [{ code: 'KV_NO_QUORUM' }] },
    'an isolated primary may be outdated',
  );
  c.kill();
  t.like(await count(c), { complete: false, missing: [{ node: address, partitions: 1, code: 'KV_UNREACHABLE' }] });
});

scenario('usage continues on the successor of a frozen primary', {}, async (t, c) => {
  await c.client.put('a', '');
  const { address, process } = c.primary;
  process?.pause();
  t.like(await count(c), { complete: true, total: { keys: 1 } });
  t.not(c.primary.address, address);
});
