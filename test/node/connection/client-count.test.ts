import test from 'ava';
import { ClientCount } from '../../../src/node/connection/connections.ts';
import fc from '../../helpers/fast-check.ts';

test('two connections with the same client ID count as one client, and each anonymous connection counts as one', async (t) => {
  const names = fc.constantFrom(null, 'a', 'b', 'c');
  const steps = fc.array(fc.record({ name: names, leaves: fc.boolean() }), { maxLength: 60 });
  await fc.assert(
    fc.property(steps, (list) => {
      const count = new ClientCount();
      const connected = new Map<string | null, number>();
      for (const { name, leaves } of list) {
        const before = connected.get(name) ?? 0;
        if (leaves && before === 0) continue;
        const { size } = count;
        const again = count.countsAsNewClient(name);
        if (leaves) count.remove(name);
        else count.add(name);
        connected.set(name, before + (leaves ? -1 : 1));
        if (!leaves) t.is(count.size, size + (again ? 1 : 0));
        const clients = [...connected].map(([client, sockets]) => (client === null ? sockets : Math.ceil(sockets / 2)));
        t.is(
          count.size,
          clients.reduce((sum, one) => sum + one, 0),
        );
      }
    }),
  );
});
