/** Large transactions and messages between this build and the newest release. */

import { reservePort } from '../../../tools/reserve-port.ts';
import { until } from '../../../tools/until.ts';
import { library, released } from '../../../tools/upgrade/versions.ts';
import { connect } from '../../helpers/connect.ts';
import { needs } from '../../helpers/needs.ts';
import { readyNode } from '../../helpers/node.ts';
import { folderFor } from '../../helpers/notes.ts';

const LARGEST = 'x'.repeat(2 ** 20);
const PUTS = Array.from({ length: 4096 }, (_, index) => ({ put: `{a}${index}`, value: index === 0 ? LARGEST : '' }));
const PATIENT = { timeoutMs: 60_000 };

needs('git-history')('a large transaction reaches a released watcher and a released node', async (t) => {
  t.timeout(180_000);
  await using version = await released();
  const old = await library(version);
  const { address } = await readyNode(t);
  await using kv = await connect(address, PATIENT);
  await using oldClient = await old.connect(address, PATIENT);
  await using mirror = await oldClient.mirror('{a}');
  await using news = await oldClient.subscribe({ channel: 'news' });
  await kv.atomic(PUTS);
  await until(() => mirror.get('{a}4095') === '');
  await kv.publish('news', LARGEST);
  for await (const update of news) {
    if (update.type === 'stale' || update.type === 'live') continue;
    t.like(update, { type: 'message', value: LARGEST });
    break;
  }

  const listen = `127.0.0.1:${await reservePort()}`;
  await using oldNode = await old.startNode({ listen, data: folderFor(t), logLevel: 'silent' });
  await oldNode.ready();
  await using client = await connect(listen, PATIENT);
  await t.notThrowsAsync(client.atomic(PUTS));
});
