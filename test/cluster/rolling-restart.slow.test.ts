// R17: tests a rolling restart under load. Clients may be redirected but see no errors.

import test from 'ava';
import type { ProcessCluster } from '../../tools/cluster/cluster.ts';
import { servingCluster } from '../helpers/process-cluster.ts';
import { Counting, replicasOf } from './support/counting.ts';

const PORT = 26_500;

const restarted = test.macro<[cluster: (t: Parameters<typeof servingCluster>[0]) => Promise<ProcessCluster>]>(
  async (t, start) => {
    const cluster = await start(t);
    const kv = await cluster.connect({ timeoutMs: 5000 });
    t.teardown(() => kv.close());
    const lock = await kv.lock('held all the time');
    const counting = new Counting(kv);
    await counting.goOn();
    for (const index of [0, 1, 2]) {
      t.is((await cluster.node(index).signal('SIGTERM')).code, 0);
      await counting.goOn();
      await cluster.node(index).start();
      await counting.goOn();
      t.deepEqual(counting.complaints, [], `node ${index + 1} restarted`);
    }
    const { held, acknowledged } = await counting.stop();
    t.deepEqual(counting.complaints, []);
    t.deepEqual(held, acknowledged);
    t.deepEqual(await replicasOf(kv), ['same 3']);
    t.true(lock.held);
    await lock.release({ confirm: true });
  },
);

test.serial(
  'R17: a rolling restart with state directories causes no errors and loses no writes or locks',
  restarted,
  (t) => servingCluster(t, PORT, { hasState: true, args: ['--partitions', '16'] }),
);
test.serial(
  'R17: a rolling restart without state directories causes no errors and loses no writes or locks',
  restarted,
  (t) => servingCluster(t, PORT + 1, { args: ['--partitions', '16'] }),
);
