/** Tests what a rollback to a time does if other clients write between its listing and its own writes. */
import test from 'ava';
import { recordPrefixOf } from '../../../src/base/history-keys.ts';
import { listKeys } from '../../../src/cli/history/listed-keys.ts';
import { policiesOf, selectionOf } from '../../../src/cli/history/selection.ts';
import { TimedRollback } from '../../../src/cli/history/timed-rollback.ts';
import { Values } from '../../../src/cli/shared/values.ts';
import { readyNode } from '../../helpers/node.ts';
import { contentOf, markTime } from './support.ts';

test('a rollback skips the keys whose value or history changes after it has listed them', async (t) => {
  const node = await readyNode(t);
  await using kv = await node.client();
  await using bytes = await node.client<Uint8Array>({ codec: 'buffer' });
  await kv.admin().setPolicy('config/', { history: 5 });
  for (const name of ['deleted', 'purged', 'quiet', 'written']) await kv.put(`config/${name}`, 'old');
  const atMs = Date.parse(await markTime());
  for (const name of ['created', 'purged', 'quiet', 'written']) await kv.put(`config/${name}`, 'bad');
  await kv.delete('config/deleted');
  const selection = selectionOf('rollback', undefined, new Values({ _: [], prefix: 'config/' }));
  async function* overtaken(): ReturnType<typeof listKeys> {
    const listed = await Array.fromAsync(listKeys(bytes, selection));
    for (const name of ['created', 'deleted', 'written']) await kv.put(`config/${name}`, 'newer');
    await kv.deletePrefix(recordPrefixOf(Buffer.from('config/purged')) as Uint8Array);
    yield* listed;
  }
  const policies = await policiesOf(bytes, selection);
  const plan = { atMs, policies, isDryRun: false, overwritesExpiring: false, ephemeralKeys: new Set<string>() };
  const steps = await Array.fromAsync(new TimedRollback(bytes, plan).run(overtaken()));
  t.deepEqual(
    steps.map((step) => (step.action === 'skip' ? step.reason : step.action)),
    ['changed', 'changed', 'changed', 'restore', 'changed'],
  );
  t.deepEqual(Object.values(await contentOf(kv)), ['newer', 'newer', 'bad', 'old', 'newer']);
});
