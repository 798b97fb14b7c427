import { nodeEntry } from '../../../tools/cluster/checkout.ts';
import { tryLauncher } from '../../../tools/launchers/launchers.ts';
import { needs } from '../../helpers/needs.ts';

for (const launcher of ['npm-bash', 'shell'] as const) {
  needs('linux', 'bash').serial(`one stop under ${launcher} is graceful and loses no acknowledged write`, async (t) => {
    t.timeout(300_000);
    t.like(await tryLauncher(launcher, { entry: nodeEntry(), stops: 2, nodes: 1 }), { abrupt: 0, lost: 0 });
  });
}
