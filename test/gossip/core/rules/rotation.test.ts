/** Gossip while the secret is rotated. All times are virtual. */
import test from 'ava';
import type { SimMember } from '../../../../tools/simulate/gossip/sim-member.ts';
import { MINUTE, scene } from './scene.ts';

const ROUNDS = [{ acceptSecret: 'new' }, { secret: 'new', acceptSecret: 'old' }, { secret: 'new' }];

test('V10: the shared secret can be changed by rolling restarts without interrupting the group', async (t) => {
  const { sim, all, told } = await scene(3, { secret: 'old' });
  for (const [round, secrets] of ROUNDS.entries()) {
    for (const [index, { name, host }] of [...all].entries()) {
      await sim.finish((all[index] as SimMember).end());
      const member = sim.start({ name, host, ...secrets });
      all[index] = member;
      member.set(name, `round ${round}`);
      await sim.converge();
      await sim.run(MINUTE);
      for (const other of all) t.is(await sim.finish(other.quorumGet(name, 3, 3)), `round ${round}`);
      t.deepEqual(
        all.flatMap(({ warnings }) => warnings.filter((line) => line.includes('secret'))),
        [],
      );
    }
  }
  t.deepEqual(told(/suspected|dead/), []);
  const outdated = sim.start({ secret: 'old' });
  await sim.run(MINUTE);
  t.is(outdated.gossip.members().length, 1);
});
