import test from 'ava';
import { type ClusterMap, NO_MEMBER } from '../../src/cluster/cluster-map.ts';
import { decodeMap, encodeMap } from '../../src/cluster/cluster-map-codec.ts';
import type { Command } from '../../src/cluster/commands.ts';
import { electorateOf } from '../../src/cluster/electorate.ts';
import { PROTOCOL_VERSION } from '../../src/protocol/limits.ts';
import fc from '../helpers/fast-check.ts';
import { founderOf, incarnationOf, mapOf, NOW_MS, placingOf } from './support/cluster-maps.ts';
import { Model, type ModelNode } from './support/model.ts';

const NODES = 5;
const PARTITIONS = 2;

interface Step {
  readonly action: (typeof actions)[number];
  readonly a: number;
  readonly b: number;
  readonly c: number;
}

const actions = [
  'progress',
  'progress one',
  'grow and deliver',
  'apply',
  'append',
  'replicate',
  'commit',
  'deliver',
  'grow',
  'down',
  'up',
  'crash',
  'restart',
  'join',
  'shrink',
  'hand-over',
  'commander hand-over',
  'retarget',
  'place',
  'leaving',
  'remove',
  'revive',
  'settings',
  'touch',
  'impostor',
] as const;

/** The actions that never discard a replica. */
const gentle = actions.filter((action) => !['crash', 'restart', 'remove', 'settings'].includes(action));

const stepsOf = (allowed: readonly (typeof actions)[number][]): fc.Arbitrary<Step[]> =>
  fc.array(
    fc.record({
      action: fc.constantFrom(...allowed, ...allowed.slice(0, 9)),
      a: fc.nat({ max: 1_000 }),
      b: fc.nat({ max: 1_000 }),
      c: fc.nat({ max: 1_000 }),
    }),
    { minLength: 10, maxLength: 120, size: 'max' },
  );

/** Returns an upgrade command in which every member reports the current protocol version. */
function upgradeOf({ members }: ClusterMap, min: number): Command {
  const speakers = members.flatMap((member) => {
    return member === null
      ? []
      : [{ slot: member.slot, incarnation: member.incarnation, protocolVersion: PROTOCOL_VERSION }];
  });
  return { kind: 'upgrade', clusterVersion: PROTOCOL_VERSION, members: speakers, min, onLoss: 'stop' };
}

/** Performs one random step. Returns a description of the violated rule, or null. */
function take(model: Model, { action, a, b, c }: Step): string | null {
  const { clusterMap } = model;
  const node = model.nodes[a % NODES] as ModelNode;
  const index = b % PARTITIONS;
  const partition = clusterMap.partitions[index];
  const member = clusterMap.members[a % clusterMap.members.length] ?? null;
  if (partition === undefined) return 'no partition';
  const slot = c % clusterMap.members.length;
  const known = { partition: index, version: partition.version, epoch: partition.epoch };
  const propose = (command: Command): string | null => {
    if (c % 4 !== 0) return model.apply(command);
    model.pending.push(command);
    return null;
  };
  const ofMember = (kind: 'down' | 'up' | 'leaving' | 'remove'): string | null => {
    if (member === null) return null;
    const command: Command = { kind, slot: member.slot, incarnation: member.incarnation, nowMs: NOW_MS + b * 1_000 };
    return propose(command);
  };
  switch (action) {
    case 'progress':
      return progress(model, model.nodes, c % 2 === 0);
    case 'progress one':
      return progress(model, [node], c % 2 === 0);
    case 'grow and deliver':
      model.proposeGrowth(node, index);
      return model.deliver(model.pending.length - 1);
    case 'apply':
      model.catchUp(node, 1 + (c % 4));
      return null;
    case 'append':
      model.append(node, index);
      return null;
    case 'replicate':
      model.replicate(node, index, slot, c % 3);
      return null;
    case 'commit':
      return model.commit(node, index);
    case 'deliver':
      return model.deliver(c);
    case 'grow':
      model.proposeGrowth(node, index);
      return null;
    case 'down':
    case 'up':
    case 'leaving':
    case 'remove':
      return ofMember(action);
    case 'crash':
      node.crash();
      return null;
    case 'restart':
      node.crash();
      return model.apply(model.joinCommand(node));
    case 'join':
      return propose(model.joinCommand(node));
    case 'shrink': {
      const view = model.primaryEpoch(node, index);
      if (view === null) return null;
      const { version, epoch, primary: by, isr } = view.partition;
      const gone = isr.filter((other) => other !== by && (c >> other) % 2 === 0);
      const members = gone.map((other) => ({ slot: other, incarnation: view.view.members[other]?.incarnation ?? '' }));
      return propose({ kind: 'shrink', partition: index, version, epoch, by, members });
    }
    case 'hand-over': {
      const view = model.primaryEpoch(node, index);
      if (view === null) return null;
      const { version, epoch, primary: by } = view.partition;
      return propose({ kind: 'hand-over', partition: index, version, epoch, by, to: slot });
    }
    case 'commander hand-over':
      return propose({ kind: 'hand-over', ...known, by: NO_MEMBER, to: slot });
    case 'retarget': {
      const target = [a, b, c].map((number) => number % clusterMap.members.length);
      return propose({ kind: 'retarget', partition: index, version: partition.version, target });
    }
    case 'revive':
      return propose({ kind: 'revive', partition: index, version: partition.version, nowMs: NOW_MS });
    case 'settings':
      if (clusterMap.settings.clusterVersion < PROTOCOL_VERSION) return propose(upgradeOf(clusterMap, a % 4));
      return propose({ kind: 'settings', min: a % 4, onLoss: null, primaries: b % 2 === 0 ? 'together' : 'spread' });
    case 'place':
      return placingOf(clusterMap).reduce<string | null>((wrong, command) => wrong ?? propose(command), null);
    case 'touch':
      return propose({ kind: 'touch', partition: index, version: partition.version - (c % 2) });
    case 'impostor': {
      const members = [{ slot, incarnation: incarnationOf((c % NODES) + 1, c % 3) }];
      const by = c % 2 === 0 ? NO_MEMBER : partition.primary;
      const epoch = c % 2 === 0 ? partition.epoch : partition.epoch - 1;
      return propose({ ...known, kind: b % 4 < 2 ? 'expand' : 'shrink', by, epoch, members });
    }
  }
}

/** Lets `nodes` work normally: they apply the cluster map, append, replicate (to in-sync or all members) and commit. */
function progress(model: Model, nodes: readonly ModelNode[], reachesAll: boolean): string | null {
  for (const node of nodes) model.catchUp(node, model.clusterMaps.length);
  for (const node of nodes) {
    for (let index = 0; index < PARTITIONS; index++) {
      model.append(node, index);
      const all = [...model.clusterMap.members.keys()];
      const reached = reachesAll ? all : (node.view?.partitions[index]?.isr ?? []);
      for (const slot of reached) model.replicate(node, index, slot, 1_000);
      const wrong = model.commit(node, index);
      if (wrong !== null) return wrong;
    }
  }
  return null;
}

function run(model: Model, steps: readonly Step[], also: () => string | null = () => null): void {
  for (const [at, step] of steps.entries()) {
    const wrong = take(model, step) ?? model.lacking() ?? also();
    if (wrong !== null) throw new Error(`step ${at} (${step.action}): ${wrong}`);
  }
}

test('R3, R4, R5, R8, R14, R18, R19: under random faults, every candidate for primary has all committed entries', async (t) => {
  let committed = 0;
  let primariesChanged = 0;
  let lost = 0;
  await fc.assert(
    fc.property(
      fc.integer({ min: 1, max: NODES }),
      fc.integer({ min: 1, max: 3 }),
      fc.integer({ min: 1, max: PROTOCOL_VERSION }),
      stepsOf(actions),
      (founders, min, clusterVersion, steps) => {
        const members = Array.from({ length: founders }, (_, index) => {
          return { ...founderOf(index + 1), protocolVersion: clusterVersion };
        });
        const model = new Model(mapOf(founders, { partitions: PARTITIONS, min, clusterVersion, members }), NODES);
        run(model, steps);
        t.deepEqual(decodeMap(encodeMap(model.clusterMap)), model.clusterMap);
        committed += model.committedEver;
        const [first] = model.clusterMaps;
        for (const [index, partition] of model.clusterMap.partitions.entries()) {
          if (partition.epoch !== first?.partitions[index]?.epoch) primariesChanged++;
        }
        if (model.clusterMaps.some((clusterMap) => clusterMap.partitions.some((partition) => partition.lost !== null)))
          lost++;
      },
    ),
    { numRuns: 1_000 },
  );
  t.true(committed > 1_000, `only ${committed} entries were committed`);
  t.true(primariesChanged > 100, `only ${primariesChanged} partitions changed their primary`);
  t.true(lost > 10, `only ${lost} runs lost a partition`);
});

test('R8: with three replicas and a minimum of two in sync, one restart never loses a partition', async (t) => {
  await fc.assert(
    fc.property(stepsOf(gentle), fc.nat(), fc.nat({ max: 2 }), (steps, at, victim) => {
      const model = new Model(mapOf(3, { partitions: PARTITIONS, min: 2 }), NODES);
      const keeps = (): string | null => {
        const isLost = model.clusterMap.partitions.some((partition) => electorateOf(partition).length === 0);
        return isLost ? 'a partition was lost' : null;
      };
      const moment = at % steps.length;
      run(model, steps.slice(0, moment), keeps);
      const node = model.nodes[victim] as ModelNode;
      node.crash();
      model.apply(model.joinCommand(node));
      run(model, steps.slice(moment), keeps);
      t.pass();
    }),
    { numRuns: 800 },
  );
});
