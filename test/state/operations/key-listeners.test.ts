/** The key listeners of every replica see each change of a key once, and see no write that changed nothing. */
import { KeyChange, type KeyListener } from '../../../src/state/operations/key-listeners.ts';
import { LOCAL_BEHIND, scenario } from '../../node/support/stored-cluster.ts';

scenario(
  'on every replica, a listener for key changes is called once for each write, TTL change, deletion and expiry',
  { stores: [LOCAL_BEHIND] },
  async (t, c) => {
    const { client: kv } = c;
    const replicas = c.seats.map(({ node }) => {
      const seen: string[] = [];
      const listener: KeyListener = (change, bytes, start, end) =>
        void seen.push(`${Object.keys(KeyChange)[change]} ${Buffer.from(bytes.subarray(start, end))}`);
      const listeners = node?.context.replicas[0]?.state.keyListeners;
      listeners?.add(listener);
      listeners?.add(listener);
      return { seen, remove: () => listeners?.remove(listener) };
    });
    await kv.put('a', 'text');
    await kv.cas('a', 0n, 'rejected');
    await t.throwsAsync(kv.incr('a'), { code: 'KV_NOT_INTEGER' });
    await kv.delete('absent');
    await kv.incr('b');
    await (await kv.lock('c')).release({ confirm: true });
    await (await kv.lock('d')).release({ value: 'stored' });
    await kv.delete('b');
    await kv.expire('a', 100);
    await c.sleep(2000);
    for (const { remove } of replicas) remove();
    await kv.put('unseen', 'v');
    await c.sleep(2000);
    for (const { seen } of replicas)
      t.deepEqual(seen, ['written a', 'written b', 'written d', 'removed b', 'ttl a', 'expired a']);
  },
);
