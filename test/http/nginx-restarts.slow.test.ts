/** Clients behind examples/nginx.conf while the nodes of a cluster restart. */

import { setTimeout as delay } from 'node:timers/promises';
import { reservePort } from '../../tools/reserve-port.ts';
import { connect } from '../helpers/connect.ts';
import { httpOf } from '../helpers/http.ts';
import { needs } from '../helpers/needs.ts';
import { startNginx } from '../helpers/nginx.ts';
import { servingCluster } from '../helpers/process-cluster.ts';

needs('nginx')(
  'clients behind nginx see no lost lock, failed read or duplicate write when nodes restart or crash',
  async (t) => {
    t.timeout(180_000);
    const cluster = await servingCluster(t, await reservePort(), { hasState: true, args: ['--partitions', '8'] });
    const proxy = await startNginx(t, { upstreams: cluster.endpoints });
    await using kv = await connect(`ws://${proxy.address}/`, { renewal: 'main' });
    const locks = await Promise.all([...'abcdef'].map(async (key) => [key, await kv.lock(key)] as const));
    const ask = httpOf(proxy.address);
    await ask('PUT /kv/count', '0');

    const [reads, writes]: [number[], number[]] = [[], []];
    let isRunning = true;
    const repeat = async (statuses: number[], line: string, body = ''): Promise<void> => {
      for (; isRunning; await delay(20)) statuses.push((await ask(line, body)).status);
    };
    const traffic = [repeat(reads, 'GET /kv/count'), repeat(writes, 'POST /atomic', '[{"incr":"count"}]')];
    const stops = ['SIGTERM', 'SIGTERM', 'SIGTERM', 'SIGKILL'] as const;
    for (const [turn, signal] of stops.entries()) {
      await cluster.node(turn % 3).signal(signal);
      await cluster.node(turn % 3).start();
    }
    isRunning = false;
    await Promise.all(traffic);

    for (const [key, fence] of locks) await kv.put(key, 'done', { fence });
    t.deepEqual(new Set(reads), new Set([200]));
    // Only a write that is in flight when a node goes away can fail, and its outcome is then unknown.
    const failed = writes.filter((status) => status !== 200);
    t.true(failed.length <= stops.length && failed.every((status) => status === 504), `failed writes: ${failed}`);
    const count = Number((await ask('GET /kv/count')).text);
    t.true(count >= writes.length - failed.length && count <= writes.length, `${count} after ${writes.length} writes`);
  },
);
