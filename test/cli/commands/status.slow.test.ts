/** Tests `keyval status` and `keyval ping` with a healthy cluster and with a missing node. */
import test from 'ava';
import { connect } from '../../helpers/connect.ts';
import { putFailedSchedule } from '../../helpers/failed-schedule-keys.ts';
import { readyNode, startedNode } from '../../helpers/node.ts';
import { type Ended, keyval } from '../../helpers/processes.ts';

const present = '127.0.0.1:21300';
const missing = '127.0.0.2:21300';

/** Joins the lines that the command has wrapped. */
const unwrapped = (text: string): string => text.replaceAll('\n  ', ' ');

test('status of a healthy node fits all columns into 100 characters and exits with 0', async (t) => {
  const node = await readyNode(t, { maxMemoryBytes: 100 * 1024 * 1024 });
  const { code, stdout, stderr } = await keyval(t, node.address, ['status']);
  t.is(stderr, '');
  t.is(code, 0);
  t.regex(stdout, /^cluster keyval: 1 node, 1 up; 32 of 32 partitions accept writes\n/);
  t.regex(stdout, /\nNODE +STATE +KEYS +AS PRIMARY +LOCKS +WAITERS +SESSIONS +CLIENTS +CONNECTIONS\n/);
  t.regex(stdout, new RegExp(`\n${node.address} +up +0 +0 +0 +0 +0 +1 +1\n`));
  t.regex(stdout, /\nNODE +MEMORY +PRIMARY OF +BACKUP OF +UPTIME +VERSION\n/);
  t.regex(stdout, new RegExp(`\n${node.address} +[\\d.]+ KiB of 100\\.0 MiB +32 +0 +\\w+ +[\\d.]+\n`));
  t.notRegex(stdout, /.{101}|\b0 (of|nodes)|worker/);
  t.regex(
    stdout,
    /\nThe cluster uses no durable store, so stopping all nodes loses the keys\.\n.*a state directory.*\n.*\n$/,
  );
});

test.serial(
  '`keyval status` exits with 5 if a node is out of memory, and shows how many requests the node rejected',
  async (t) => {
    const node = await readyNode(t, { maxMemoryBytes: 2 * 1024 * 1024, partitions: 1 });
    await using kv = await connect(node.address);
    const fill = async (): Promise<never> => {
      for (let key = 0; ; key += 1) await kv.put(`${key}`, 'x'.repeat(4000));
    };
    await t.throwsAsync(fill, { code: 'KV_OUT_OF_MEMORY' });
    const { code, stdout } = await keyval(t, node.address, ['status']);
    t.is(code, 5);
    t.regex(stdout, /0 of 1 partition accepts writes/);
    t.regex(stdout, / 1 \(0 serving\) /);
    t.regex(unwrapped(stdout), /uses \d+ % of --max-memory and is full/);
    t.regex(unwrapped(stdout), /requests rejected for lack of memory since its start: 1\.\n/);
    t.regex(unwrapped(stdout), /`keyval usage`/);
    const cluster = await keyval(t, node.address, ['cluster']);
    t.is(cluster.code, 5);
    t.regex(cluster.stdout, /\n1 partition: 0 accept writes; 1 fully replicated /);
    t.regex(cluster.stdout, /rejects some writes: partition 0: this node has reached --max-memory/);
  },
);

test('status prints the worker thread statistics of a node that has run bulk tasks', async (t) => {
  const node = await readyNode(t, { workerThreads: 2 });
  const none = await readyNode(t, { workerThreads: 0 });
  const client = await node.client({ timeoutMs: 60_000 });
  const line = `{"key":"k","value":"${'v'.repeat(500)}"}\n`;
  await client.load(line.repeat(200));
  await client.load(line);
  await client.close();
  const [shown, without] = await Promise.all([
    keyval(t, node.address, ['status']),
    keyval(t, none.address, ['status']),
  ]);
  const spread = '[\\d.]+ ms \\(p99 [\\d.]+, max [\\d.]+\\)';
  const counts = '1 bulk task on up to 2 worker threads';
  const tasks = `${counts}; waited ${spread}; ran ${spread}; 1 bulk task on the main thread`;
  t.regex(unwrapped(shown.stdout), new RegExp(`\n${node.address}: ${tasks}\n`));
  t.notRegex(without.stdout, /bulk task/);
});

test('status supports --output json and --output ndjson', async (t) => {
  const node = await readyNode(t);
  const [json, ndjson] = await Promise.all([
    keyval(t, node.address, ['status', '--output', 'json']),
    keyval(t, node.address, ['status', '--output', 'ndjson']),
  ]);
  const document = JSON.parse(json.stdout);
  t.like(document, { cluster: 'keyval', partitions: { total: 32, serving: 32 }, keptIn: 'memory' });
  t.like(document.nodes, [{ endpoint: node.address, state: 'up', keptIn: 'memory', obstacle: null }]);
  t.like(JSON.parse(ndjson.stdout), { endpoint: node.address, state: 'up' });
});

test.serial('status names a failed schedule, and still exits with 0', async (t) => {
  const node = await readyNode(t);
  await using kv = await connect(node.address);
  await putFailedSchedule(kv, 'billing');
  const status = (...args: string[]) => keyval(t, node.address, ['status', '--timeout', '1m', ...args]);
  const { code, stdout } = await status();
  t.is(code, 0);
  t.regex(stdout, /^the schedule 'billing' has failed for the occurrence 1970-01-01T00:00:01Z: Error: no$/m);
  const { schedules } = JSON.parse((await status('--output', 'json')).stdout);
  t.like(schedules, { total: 1, truncated: false, failed: [{ name: 'billing' }] });
});

test('status exits with 5 and explains why writes are rejected when a node is down', async (t) => {
  await startedNode(t, { peers: [present, missing], listen: present, partitions: 16 });
  const ask = (...args: string[]): Promise<Ended> => keyval(t, present, [...args, '--timeout', '5s']);
  const [table, json, ping] = await Promise.all([
    ask('status'),
    ask('status', '--output', 'json'),
    ask('ping', '--output', 'ndjson'),
  ]);
  t.is(table.code, 5);
  t.is(table.stderr, '');
  t.regex(table.stdout, /^cluster keyval: 2 nodes, 1 up; 0 of 16 partitions accept writes\n/);
  t.regex(table.stdout, /\n127\.0\.0\.2:21300 +down +-/);
  t.regex(table.stdout, /\n127\.0\.0\.2:21300 is down: KV_\w+: /);
  t.regex(unwrapped(table.stdout), /\n127\.0\.0\.1:21300 is joining: waiting for 127\.0\.0\.2:21300 to connect/);
  t.notRegex(table.stdout, /durable store|schedules/);
  t.is(json.code, 5);
  const { nodes } = JSON.parse(json.stdout);
  t.is(nodes.find(({ endpoint }: { endpoint: string }) => endpoint === missing).state, 'down');

  t.is(ping.code, 1);
  const pongs = ping.stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line));
  t.deepEqual(
    pongs.map(({ error }) => error === null),
    [true, false],
  );
});

test('ping prints the latency of each node and the Raft leader that it follows', async (t) => {
  const node = await readyNode(t);
  const { code, stdout } = await keyval(t, node.address, ['ping']);
  t.is(code, 0);
  t.regex(stdout, new RegExp(`^${node.address}  \\d+\\.\\d{3} ms  commander ${node.address}\n$`));
});
