/** Compares puts on PostgreSQL with those without a store. */
import { alternate } from '../sampling.ts';
import type { Comparison } from './comparison.ts';
import { type Cost, column, LOOPS, measureCost, type WriteSettings } from './puts.ts';
import { type KeyvalOptions, openFilled } from './systems.ts';

export async function comparePostgres(settings: WriteSettings): Promise<Comparison[]> {
  await using stack = new AsyncDisposableStack();
  const open = async (store: KeyvalOptions['store']): Promise<() => Promise<Cost>> => {
    const { cluster, put } = await openFilled(stack, settings, { store, database: 'postgres' });
    return () =>
      measureCost(put, cluster.pids, settings.warmUpMs, settings.roundMs).finally(() => cluster.untilStored());
  };
  const costs = await alternate(settings.rounds, {
    none: await open('none'),
    behind: await open('behind'),
    through: await open('through'),
  });
  return (['behind', 'through'] as const).map((mode) => [
    `PostgreSQL, ${mode}: puts/s, ${LOOPS} loops`,
    column(costs[mode], 'perSecond'),
    'no store',
    column(costs.none, 'perSecond'),
  ]);
}
