/** `keyval cluster load` tells the cluster to load partitions that have no primary from the durable store (S16). */
import { counted } from '../../base/counted.ts';
import type { Action } from '../shared/action-command.ts';
import { printResult } from '../shared/output.ts';

export const loadAction: Action = {
  name: 'load',
  acceptsAnyCluster: true,
  synopsis: 'load [--accept-loss]',
  summary:
    'load the partitions that have no primary from the durable store, without waiting for replace-after. With --accept-loss, load them even if the best stored copy is outdated, damaged or missing',
  options: ['accept-loss'],
  async run({ client, values, format }) {
    const admin = client.admin();
    const partitions = (await admin.partitions()).filter(({ primary }) => primary === null).length;
    await admin.loadFromStore({ acceptsLoss: values.flag('accept-loss') });
    const text = `requested loading of ${counted(partitions, 'partition')}; run keyval status to follow the progress`;
    await printResult(
      format,
      { partitions },
      partitions === 0 ? 'every partition has a primary: nothing to load' : text,
    );
  },
};
