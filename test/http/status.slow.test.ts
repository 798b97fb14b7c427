/** `GET /status` and `GET /partitions` on real nodes that are healthy, frozen, dead or not part of a cluster yet. */

import assert from 'node:assert/strict';
import test from 'ava';
import type { PartitionsDocument, StatusDocument } from '../../src/documents/status-json.ts';
import type { CounterFacts } from '../../src/protocol/node-facts.ts';
import { until } from '../../tools/until.ts';
import { type Ask, httpOf } from '../helpers/http.ts';
import { clusterFor } from '../helpers/process-cluster.ts';
import { PASSWORD } from '../helpers/users.ts';
import { dashboardCluster } from '../ui/support/cluster.ts';

const PORT = 24_620;
const SHOP = { authorization: `Basic ${Buffer.from(`shop:${PASSWORD}`).toString('base64')}` };

async function statusWhen(
  http: Ask,
  holds: (status: StatusDocument) => boolean,
  headers = {},
): Promise<StatusDocument> {
  let status: StatusDocument | undefined;
  await until(async () => {
    const reply = await http('GET /status', '', headers);
    assert.equal(reply.status, 200, reply.text);
    status = reply.json as StatusDocument;
    return holds(status);
  });
  return status as StatusDocument;
}

function total({ nodes }: StatusDocument, of: (counters: CounterFacts) => number | readonly number[]): number {
  return nodes
    .flatMap(({ report }) => (report?.counters ? of(report.counters) : []))
    .reduce((sum, one) => sum + one, 0);
}

const codesOf = ({ warnings }: StatusDocument): string[] => warnings.map(({ code }) => code);
const isHealthy = ({ health }: StatusDocument): boolean => health.level === 'healthy';

test.serial(
  '/status shows a non-admin user when a node stops responding and when the cluster loses its majority',
  async (t) => {
    const { nodes, connect } = await dashboardCluster(t, PORT);
    const [first = '', , third = ''] = nodes.endpoints;
    const http = httpOf(first);
    const when = (holds: (status: StatusDocument) => boolean): Promise<StatusDocument> => statusWhen(http, holds, SHOP);
    const partitions = async (query = ''): Promise<PartitionsDocument> =>
      (await http(`GET /partitions${query}`, '', SHOP)).json;
    t.is((await http('GET /status')).status, 401);
    t.is((await http('GET /partitions')).status, 401);

    const healthy = await when(isHealthy);
    t.regex(
      healthy.health.summary,
      /^3 of 3 nodes are up and 32 of 32 partitions accept writes\. The cluster can lose 1 node /,
    );
    t.deepEqual(codesOf(healthy), ['no-store']);
    const later = await when(
      (status) => isHealthy(status) && status.nodes[0]?.report?.uptimeMs !== healthy.nodes[0]?.report?.uptimeMs,
    );
    t.is(
      total(later, ({ reads, writes, lockRequests, latency }) => [reads, writes, lockRequests, ...latency.counts]),
      0,
      'status queries are not counted',
    );

    const [holder, waiter] = [await connect(), await connect()];
    await holder.put('payroll/key', 'value');
    const held = await holder.lock('payroll/lock');
    const waiting = waiter.lock('payroll/lock');
    const contended = await when(({ nodes }) => nodes.some(({ report }) => report?.waiters === 1));
    t.false(JSON.stringify(contended).includes('payroll'));
    await held.release();
    await (await waiting).release();
    const counted = await when((status) => isHealthy(status) && total(status, ({ lockWaits }) => lockWaits.counts) > 0);
    t.is(
      total(counted, ({ lockWaits }) => lockWaits.counts),
      1,
    );
    t.true(total(counted, ({ writes }) => writes) >= 1 && total(counted, ({ lockRequests }) => lockRequests) >= 2);

    const page = await partitions('?offset=30&limit=5');
    t.deepEqual([page.total, page.partitions.map(({ partition }) => partition)], [32, [30, 31]]);
    t.is((await partitions('?offset=0')).partitions.length, 32);
    t.deepEqual((await partitions('?offset=99')).partitions, []);
    t.regex((await http('GET /partitions?offset=-1', '', SHOP)).json.message, /^offset must be an integer from 0 to/);
    for (const query of ['offset=-1', 'limit=0', 'unhealthy=maybe', 'of=x'])
      t.is((await http(`GET /partitions?${query}`, '', SHOP)).status, 400, query);

    void nodes.node(2).signal('SIGSTOP');
    const frozen = await when(
      ({ nodes, health, partitions, isMapOutdated }) =>
        nodes.some(({ address, state }) => address === third && state === 'down') &&
        health.level === 'degraded' &&
        partitions?.underReplicated === 32 &&
        !isMapOutdated,
    );
    t.regex(frozen.health.summary, /Another failure could stop writes but would lose no keys/);
    t.is(frozen.health.canLoseAndStayAvailable, 0);
    t.is(frozen.nodes.find(({ address }) => address === third)?.report, null);
    t.true(frozen.warnings.some(({ code, node }) => code === 'node-down' && node === third));
    const unhealthy = await partitions('?unhealthy');
    t.is(unhealthy.partitions.filter(({ missing }) => missing.includes(third)).length, 32);

    await nodes.node(1).kill();
    const alone = await when((status) => codesOf(status).includes('no-majority'));
    t.like(alone, { isMapOutdated: true, health: { level: 'critical', canLoseWithoutDataLoss: null } });
    t.deepEqual(
      alone.nodes.filter(({ report }) => report !== null).map(({ address }) => address),
      [first],
    );
    t.true((await partitions()).isMapOutdated);
  },
);

test.serial(
  "on a node that has not joined a cluster yet, /status reports 'starting' and /partitions responds with 503",
  async (t) => {
    t.timeout(90_000);
    const nodes = clusterFor(t, { addresses: [1, 2, 3].map((host) => `127.0.0.${host}:${PORT + 1}`) });
    nodes.node(0).launch();
    const http = httpOf(nodes.endpoints[0] as string);
    await until(() =>
      http('GET /livez').then(
        () => true,
        () => false,
      ),
    );
    const status = await statusWhen(http, () => true);
    t.like(status, { health: { level: 'starting' }, partitions: null });
    t.deepEqual(codesOf(status), ['not-joined']);
    t.like(await http('GET /partitions'), { status: 503, json: { code: 'KV_NO_QUORUM' } });
  },
);
