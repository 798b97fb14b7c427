/** Votes are delayed, reordered or lost, and any node may start a ballot. At most one bootstrap set may be decided. */
import test from 'ava';
import { Prng } from '../../../src/base/prng.ts';
import { decidedSet, mergeVote, nextBallot, noVote, proposal } from '../../../src/node/control/ballots.ts';
import type { BootstrapSet } from '../../../src/protocol/control-codec.ts';
import type { Vote } from '../../../src/protocol/vote-codec.ts';

interface Told {
  readonly nodeId: number;
  readonly vote: Vote;
}

/** Returns the IDs of all clusters that any node has seen decided. */
function decidedBy(seed: number): Set<string> {
  const random = new Prng(seed);
  const quorum = 2 + random.below(3);
  const count = 2 * quorum - 1;
  const own = new Map<number, Vote>(Array.from({ length: count }, (_, place) => [place + 1, noVote]));
  /** For each node, the last vote that it received from each other node. That vote may be stale. */
  const heard = new Map([...own.keys()].map((nodeId) => [nodeId, new Map<number, Vote>()]));
  const told: Told[] = [];
  const decided = new Set<string>();
  let sets = 0;
  const tell = (nodeId: number, vote: Vote): void => {
    own.set(nodeId, vote);
    told.push({ nodeId, vote });
  };
  for (let step = 0; step < 400; step += 1) {
    const nodeId = 1 + random.below(count);
    const vote = own.get(nodeId) as Vote;
    const view = heard.get(nodeId) as Map<number, Vote>;
    if (random.below(25) === 0) tell(nodeId, { ...vote, promised: nextBallot(vote, nodeId) });
    else if (told.length > 0) {
      const one = told[Math.max(0, told.length - 1 - random.below(12))] as Told;
      view.set(one.nodeId, one.vote);
      const next = mergeVote(vote, one.vote);
      if (next !== vote) tell(nodeId, next);
    }
    const votes = new Map([...view, [nodeId, own.get(nodeId) as Vote]]);
    const proposed = proposal(votes, nodeId, quorum, () => {
      sets += 1;
      return { clusterId: String(sets) } as BootstrapSet;
    });
    if (proposed !== null) tell(nodeId, proposed);
    const set = decidedSet(votes, quorum);
    if (set !== null) decided.add(set.clusterId);
  }
  return decided;
}

test('H17: nodes never agree on two different sets of initial members, even if votes are lost or delayed', (t) => {
  let decisions = 0;
  for (let seed = 1; seed <= 3000; seed += 1) {
    const decided = decidedBy(seed);
    if (decided.size > 1) t.fail(`seed ${seed}: ${[...decided].join(', ')}`);
    decisions += decided.size;
  }
  t.true(decisions > 1500, `${decisions} decisions`);
});
