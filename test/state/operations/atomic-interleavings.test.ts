/** Transactions on a simulated cluster, with lost replies, delayed requests and concurrent commits (C2 to C4). */
import type { ChannelHandler } from '../../../src/base/ports.ts';
import { beforeSending, rebuild, slotOf } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';

scenario(
  'C2: a transaction retried after a lost reply, a snapshot and a failover returns its first result',
  {},
  async (t, c) => {
    await c.client.put('balance', '10');
    const sender = c.sim.addClient({ timeoutMs: 60_000 });
    const { client, process } = sender;
    await client.put('count', '41');
    const first = c.primary;
    // The replies are lost, and the client is then paused, so that it cannot retry before the failover.
    beforeSending(c, sender, 'ATOM', 1, () => c.sim.network.cut(first.host, process.host));
    let runs = 0;
    const transaction = client.transaction(async (tx) => {
      runs += 1;
      tx.put('balance', `${Number(await tx.get('balance')) + 1}`);
      tx.put('committed', 'yes');
      return runs;
    });
    await c.until(() => slotOf(first, 'committed') >= 0);
    const increment = client.atomic([{ incr: 'count' }, { put: 'counted', value: 'yes' }]);
    await c.until(() => slotOf(first, 'counted') >= 0);
    process.pause();
    const entry = await c.client.getEntry('counted');
    const { retried } = c.counters.happened;
    for (const backup of c.backups) await rebuild(c, backup);
    t.is(c.primary.host, first.host);
    c.kill([first]);
    await c.client.put('unrelated', '1');
    t.is(c.counters.happened.retried, retried);
    process.resume();
    t.is(await transaction, 1);
    t.deepEqual(await increment, { revision: entry?.revision, sum: 42n, values: [] });
    t.is(c.counters.happened.retried, retried + 2);
    t.deepEqual(await c.client.getMany(['balance', 'count']), ['11', '42']);
  },
);

scenario(
  'C2: a delayed transaction request has no effect after its retry has failed with a conflict',
  {},
  async (t, c) => {
    const sender = c.sim.addClient();
    const { network } = c.sim;
    await sender.client.put('gate', 'closed');
    let hasArrived = false;
    beforeSending(c, sender, 'ATOM', 1, () => {
      // The connection breaks, and a proxy delivers the request two seconds later.
      network.delayOf = ({ other }): number => {
        const handler = other?.handler as ChannelHandler;
        const received = handler.received.bind(handler);
        handler.received = (chunk): void => {
          hasArrived = true;
          received(chunk);
        };
        network.delayOf = (): number => 0;
        return 2000;
      };
    });
    const attempt = sender.client.atomic([
      { check: 'gate', value: 'open' },
      { put: 'effect', value: '1' },
    ]);
    await t.throwsAsync(attempt, { code: 'KV_CONFLICT' });
    await c.client.put('gate', 'open');
    t.false(hasArrived);
    await c.until(() => hasArrived);
    await c.sleep(100);
    t.deepEqual(await c.content(), { gate: 'open' });
  },
);

scenario(
  "C3: a transaction's callback is run again if, between two of the callback's reads, another client changes the keys being read",
  {},
  async (t, c) => {
    const setBalances = (a: string, b: string) =>
      c.client.atomic([
        { put: 'a', value: a },
        { put: 'b', value: b },
      ]);
    await setBalances('100', '0');
    const reads: string[] = [];
    await c.sim.addClient().client.transaction(async (tx) => {
      reads.push(`a=${await tx.get('a')}`);
      if (reads.length === 1) await setBalances('60', '40');
      reads.push(`b=${await tx.get('b')}`);
    });
    t.deepEqual(reads, ['a=100', 'a=60', 'b=40']);
  },
);
