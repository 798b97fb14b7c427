/** A client that reaches a cluster only through nginx with TLS, configured by examples/nginx.conf. */

import { setTimeout as delay } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { PING_INTERVAL_MS } from '../../src/io/net/web-socket/server.ts';
import { Certificates } from '../../tools/certificates.ts';
import { until } from '../../tools/until.ts';
import { connect } from '../helpers/connect.ts';
import { HolderProcess } from '../helpers/holder-process.ts';
import { LocalCluster } from '../helpers/local-cluster.ts';
import { needs } from '../helpers/needs.ts';
import { type NginxOptions, startNginx } from '../helpers/nginx.ts';

const PROXY_TIMEOUT_MS = PING_INTERVAL_MS + 3000;
/** Old workers close their connections after this time. Without it, a reload would not affect an open WebSocket. */
const SHUTDOWN_TIMEOUT = [/^events \{/m, 'worker_shutdown_timeout 500ms;\nevents {'] as const;

// The tests run concurrently in the nodes' thread. Starting a cluster for each could stall the others beyond a lease.
const stack = new AsyncDisposableStack();
let shared: ReturnType<typeof startCluster> | undefined;
test.after.always(() => stack.disposeAsync());

async function startCluster() {
  const certificates = stack.use(new Certificates()).options;
  return { certificates, cluster: stack.adopt(await LocalCluster.on(20_432), (cluster) => cluster.close()) };
}

async function proxiedCluster(t: ExecutionContext, edits: NonNullable<NginxOptions['edits']>) {
  shared ??= startCluster();
  const { certificates, cluster } = await shared;
  const { tlsCert: cert, tlsKey: key, tlsCa: caFile } = certificates;
  const nginx = await startNginx(t, { upstreams: cluster.addresses, tls: { cert, key }, edits });
  const rival = await connect(cluster.addresses);
  t.teardown(() => rival.close());
  return { nginx, rival, url: `wss://${nginx.address}/keyval`, tls: { caFile } };
}

needs('nginx')('an idle client retains its lock and connections for longer than the nginx idle timeout', async (t) => {
  const { rival, url, tls } = await proxiedCluster(t, [['timeout 30s', `timeout ${PROXY_TIMEOUT_MS}ms`]]);
  // With this lease the client sends no renewal during the test.
  await using kv = await connect(url, { tls, leaseMs: 60_000, renewal: 'main' });
  const lock = await kv.lock('idle');
  await kv.connections();
  const lost: unknown[] = [];
  kv.on('status', (event) => event.state !== 'connected' && lost.push(event));
  await delay(2 * PROXY_TIMEOUT_MS);
  t.deepEqual(lost, []);
  t.is(await rival.tryLock('idle'), null);
  await t.notThrowsAsync(kv.put('idle', 'done', { fence: lock }));
});

needs('nginx')('a lock stays held when an nginx reload closes every connection', async (t) => {
  const { nginx, rival, url, tls } = await proxiedCluster(t, [SHUTDOWN_TIMEOUT]);
  const leaseMs = 5000;
  await using kv = await connect(url, { tls, leaseMs });
  const lock = await kv.lock('reloaded');
  let wasCut = false;
  kv.on('status', ({ state }) => {
    wasCut ||= state !== 'connected';
  });
  nginx.reload();
  await until(() => wasCut);
  await delay(2 * leaseMs);
  t.true(lock.held);
  t.is(await rival.tryLock('reloaded'), null);
  await t.notThrowsAsync(kv.put('reloaded', 'done', { fence: lock }));
});

needs('nginx')('the renewal thread reconnects after an nginx reload while the main thread is blocked', async (t) => {
  const { nginx, rival, url, tls } = await proxiedCluster(t, [SHUTDOWN_TIMEOUT]);
  const options = { tls, leaseMs: 5000, hangBudgetMs: 60_000 };
  const holder = new HolderProcess(t, { endpoints: [url], key: 'job', connect: options, blockMs: 12_000, waits: true });
  await holder.tells('blocking');
  nginx.reload();
  t.true(await holder.keepsFrom(rival, 'job'));
  t.like(await holder.tells('back'), { wrote: 'ok', held: true });
});

needs('nginx')('connect() suggests --http-hosts if the nodes reject the host name of the proxy', async (t) => {
  const { url, tls } = await proxiedCluster(t, [['Host $host', 'Host kv.example']]);
  await t.throwsAsync(connect(url, { tls }), { code: 'KV_FORBIDDEN', message: /kv\.example.*--http-hosts/ });
});
