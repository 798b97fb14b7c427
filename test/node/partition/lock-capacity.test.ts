/** The limit on the holders and waiters of a partition's locks (L12). */
import { LOCK_REQUESTS_MAX } from '../../../src/node/partition/admission.ts';
import { nodeOf } from '../support/coordination.ts';
import { scenario } from '../support/stored-cluster.ts';

scenario(
  'L12: a partition with the maximum number of locks rejects another until one is released, and still accepts writes',
  { nodes: 1, replicas: 1, isObserved: false },
  async (t, c) => {
    const requests = nodeOf(c.primary).context.replicas[0]?.state.locks.requests as object;
    // Taking millions of locks would be too slow, so the table pretends to hold all but one.
    const size = (): number => Reflect.get(Object.getPrototypeOf(requests), 'size', requests) + LOCK_REQUESTS_MAX - 1;
    Object.defineProperty(requests, 'size', { get: size });
    const last = await c.client.lock('last');
    const rejection = { message: /has reached its limit of 8000000 held and awaited locks/ };
    await t.throwsAsync(c.client.lock('more', { waitMs: 500 }), rejection);
    const { client: newcomer } = c.sim.addClient({ timeoutMs: 20_000 });
    await t.throwsAsync(newcomer.lock('first', { waitMs: 500 }), rejection);
    await c.client.put('key', 'value');
    await last.release();
    await t.notThrowsAsync(c.client.lock('more', { waitMs: 500 }));
  },
);
