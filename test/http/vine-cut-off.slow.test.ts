/** /vine on a node that has lost the majority of its cluster. Port 26908. */

import { join } from 'node:path';
import test from 'ava';
import { until } from '../../tools/until.ts';
import { httpOf } from '../helpers/http.ts';
import { startedNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';

const peers = [1, 2, 3].map((host) => `127.0.0.${host}:26908`);
const [first, second, third] = peers as [string, string, string];

test('a node without a quorum accepts writes to /vine (the gossiped key-value map) and syncs them later', async (t) => {
  const folder = folderFor(t);
  const start = (listen: string, isNew: boolean) =>
    startedNode(t, { peers, listen, partitions: 4, data: join(folder, listen), new: isNew });
  const nodes = await Promise.all(peers.map((listen) => start(listen, true)));
  await Promise.all(nodes.map((node) => node.ready()));
  const ask = httpOf(first, { agent: false });
  await httpOf(second, { agent: false })('PUT /vine/before', '1');
  await until(async () => (await ask('GET /vine/before')).text === '1');

  await Promise.all(nodes.slice(1).map((node) => node.close()));
  await until(async () => (await ask('GET /readyz')).status === 503);
  t.is((await ask('PUT /vine/during', '2')).status, 200);
  t.is((await ask('DELETE /vine/before')).status, 200);
  t.deepEqual((await ask('GET /vine/')).json, ['during']);

  await nodes[0]?.close();
  await start(first, false);
  await until(async () => (await ask('PUT /vine/alone', '3')).status === 200);
  t.is((await ask('GET /readyz')).status, 503);
  await Promise.all([start(second, false), start(third, false)]);
  await until(async () => (await httpOf(third, { agent: false })('GET /vine/alone')).text === '3');
});
