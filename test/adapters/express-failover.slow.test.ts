/** A real Express application in two processes, on a cluster of three processes of which one is killed. */

import { fork } from 'node:child_process';
import { once } from 'node:events';
import test, { type ExecutionContext } from 'ava';
import { reservePort } from '../../tools/reserve-port.ts';
import { until } from '../../tools/until.ts';
import { servingCluster } from '../helpers/process-cluster.ts';

const LIMIT = 12;
const USERS = 24;

async function startApp(t: ExecutionContext, url: string): Promise<number> {
  const child = fork(new URL('support/express-app.ts', import.meta.url), [url, String(LIMIT)], { execArgv: [] });
  t.teardown(() => child.kill('SIGKILL'));
  const [port] = await once(child, 'message');
  return port;
}

test('Express sessions and rate limits stay correct when a cluster node is killed', async (t) => {
  const cluster = await servingCluster(t, await reservePort());
  const url = `keyval://${cluster.endpoints.join(',')}`;
  const ports = await Promise.all([startApp(t, url), startApp(t, url)]);
  await using kv = await cluster.connect();
  const users = Array.from({ length: USERS }, (_, index) => `user${index}`);
  await until(async () => (await kv.admin().partitions()).every(({ inSync }) => inSync.length > 1));
  const victim = (await kv.locate('rate-limit/user0/.keep')).primary;
  const exits: Promise<unknown>[] = [];

  /** Alternates between the processes. The first user kills its counter's primary while the others continue. */
  async function browse(user: string): Promise<string[]> {
    const replies: string[] = [];
    let cookie = '';
    for (let visit = 1; visit <= LIMIT + 2; visit += 1) {
      if (user === 'user0' && visit === LIMIT / 2)
        exits.push(cluster.node(cluster.endpoints.indexOf(victim ?? '')).kill());
      const response = await fetch(`http://127.0.0.1:${ports[visit % 2]}/?user=${user}`, { headers: { cookie } });
      cookie = response.headers.getSetCookie()[0]?.split(';')[0] ?? cookie;
      const body = await response.text();
      replies.push(response.ok ? body : String(response.status));
    }
    return replies;
  }

  t.deepEqual(
    await Promise.all(users.map(browse)),
    users.map((user) => [...Array.from({ length: LIMIT }, (_, index) => `${user} ${index + 1}`), '429', '429']),
  );
  t.deepEqual(await Promise.all(exits), [{ code: null, signal: 'SIGKILL', failure: null }]);
});
