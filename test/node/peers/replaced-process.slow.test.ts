/** H37 in the simulator: a process that was replaced while it was frozen exits, and never acts as the member again. */
import type { ExecutionContext } from 'ava';
import { hexOf } from '../../../src/base/bytes.ts';
import { memberAt } from '../../../src/cluster/electorate.ts';
import type { Node } from '../../../src/node/node.ts';
import type { Seat } from '../../../src/testing/cluster/sim-cluster.ts';
import { commanderOf } from '../../../tools/simulate/scenario/wholeness.ts';
import { SHARED_THROUGH, type StoredCluster, scenario } from '../support/stored-cluster.ts';

const isMarked = ({ disk }: Seat): boolean => disk.files.has('clone');
const followerOf = (c: StoredCluster): Seat => c.seats.findLast((seat) => seat !== commanderOf(c.sim)) as Seat;

interface Replaced {
  readonly old: Seat;
  readonly replacement: Seat;
  readonly members: readonly Seat[];
  /** The members whose control plane has received a frame from the old process since it thawed. */
  readonly reached: ReadonlySet<string>;
  thaw(): void;
}

/** Freezes a machine, and waits until a copy of its disk serves at a new address. */
async function replaceFrozen(c: StoredCluster, old: Seat = followerOf(c)): Promise<Replaced> {
  await c.client.put('k', 'v');
  const members = c.seats.filter((seat) => seat !== old);
  const incarnation = hexOf((old.node as Node).context.incarnation);
  old.process?.pause();
  await c.sleep(2000);
  const replacement = c.sim.cloneSeat(old);
  [old.isClone, replacement.isClone] = [true, false];
  c.sim.seats = [...members, replacement];
  await c.start([replacement]);
  await c.sleep(1000);
  const reached = new Set<string>();
  const thaw = (): void => {
    for (const { node, host } of members) {
      const { control } = (node as Node).context;
      const { frame } = control;
      control.frame = (address, ...rest): boolean => {
        if (control.peers.at(address)?.incarnation === incarnation) reached.add(host);
        return frame.call(control, address, ...rest);
      };
    }
    old.process?.resume(true);
  };
  return { old, replacement, members, reached, thaw };
}

/** Makes the members behave like those of 0.5.0, which do not recognize a replaced process. */
function forgetReplacedProcesses({ members, replacement }: Replaced): void {
  for (const { node } of [...members, replacement]) (node as Node).context.control.successorOf = () => null;
}

/** Asserts that the replacement serves after a restart, and that the supervisor cannot bring the old machine back. */
async function assertRecovers(t: ExecutionContext, c: StoredCluster, { old, replacement }: Replaced): Promise<void> {
  c.boot([replacement]);
  await c.sleep(15_000);
  t.deepEqual(
    { serves: replacement.node?.isServing, isOldRunning: old.node !== null, marks: [old, replacement].map(isMarked) },
    { serves: true, isOldRunning: false, marks: [true, false] },
  );
  t.is(memberAt(c.map, replacement.address)?.health, 'up');
  t.is(await c.sim.addClient({}, 1, [replacement.address]).client.get('k'), 'v');
}

const OUTAGES = {
  stops: (c: StoredCluster, seat: Seat) => c.stop([seat]),
  crashes: (c: StoredCluster, seat: Seat) => c.kill([seat]),
  'loses power': (c: StoredCluster, seat: Seat) => c.sim.crashNode(seat, true),
};

for (const [role, when, outage] of [
  ['follower', 'before', 'stops'],
  ['commander', 'before', 'crashes'],
  ['follower', 'after', 'crashes'],
  ['commander', 'after', 'loses power'],
] as const)
  scenario(`a ${role} that thaws ${when} its replacement ${outage} exits and reaches no member`, {}, async (t, c) => {
    const replaced = await replaceFrozen(c, role === 'commander' ? (commanderOf(c.sim) as Seat) : followerOf(c));
    if (when === 'before') replaced.thaw();
    await c.sleep(500);
    await OUTAGES[outage](c, replaced.replacement);
    await c.sleep(1000);
    if (when === 'after') replaced.thaw();
    await c.sleep(15_000);
    await assertRecovers(t, c, replaced);
    t.deepEqual([...replaced.reached], []);
  });

scenario('a thawed process reaches no member after all nodes have restarted twice', {}, async (t, c) => {
  const replaced = await replaceFrozen(c);
  for (const seat of [...c.seats, ...c.seats]) {
    await c.stop([seat]);
    await c.start([seat]);
  }
  await c.stop([replaced.replacement]);
  replaced.thaw();
  await c.sleep(5000);
  await assertRecovers(t, c, replaced);
  t.deepEqual([...replaced.reached], []);
});

scenario('a thawed process cannot form a majority with the last running member', {}, async (t, c) => {
  const replaced = await replaceFrozen(c);
  const [, other] = replaced.members as [Seat, Seat];
  replaced.thaw();
  c.kill([replaced.replacement, other]);
  await c.sleep(10_000);
  t.deepEqual([isMarked(replaced.old), [...replaced.reached]], [true, []]);
});

scenario('a member that missed the replacement disconnects the thawed process when it catches up', {}, async (t, c) => {
  const late = followerOf(c);
  const old = c.seats.find((seat) => seat !== late && seat !== commanderOf(c.sim)) as Seat;
  const { control } = (late.node as Node).context;
  const { successorOf } = control;
  const replaced = await replaceFrozen(c, old);
  control.successorOf = () => null;
  c.kill([replaced.replacement]);
  // The old process must not learn from the commander that it was replaced.
  (old.node as Node).context.control.failAsClone = () => undefined;
  replaced.thaw();
  await c.until(() => control.peers.at(old.address) !== null);
  control.successorOf = successorOf;
  await c.sleep(500);
  t.is(control.peers.at(old.address), null);
});

scenario('a thawed process and its restarts tell the operator what happened and what to do', {}, async (t, c) => {
  const { old, replacement, thaw } = await replaceFrozen(c);
  thaw();
  await c.sleep(5000);
  const { code, message } = c.logged('this node cannot go on')[0] ?? {};
  t.is(code, 'KV_STATE');
  t.regex(`${message}`, new RegExp(`^this node was replaced: .* at ${replacement.address} .*disable its service`));
  await c.sleep(10_000);
  t.is(c.sim.world.trace.lines.findLast((line) => line.includes(` ${old.host} `))?.endsWith(`${message}`), true);
});

for (const state of ['serves', 'is down'])
  scenario(`a process that thaws among 0.5.0 members exits while its replacement ${state}`, {}, async (t, c) => {
    const replaced = await replaceFrozen(c);
    forgetReplacedProcesses(replaced);
    if (state === 'is down') c.kill([replaced.replacement]);
    replaced.thaw();
    await c.sleep(15_000);
    t.true(isMarked(replaced.old));
    await assertRecovers(t, c, replaced);
  });

scenario('a thawed process does not keep a new node from its address', {}, async (t, c) => {
  const seat = followerOf(c);
  const { process, node } = seat;
  const { incarnation, control } = (node as Node).context;
  process?.pause();
  await c.sleep(2000);
  const [member] = c.seats.filter((other) => other !== seat) as [Seat];
  const id = control.nodeId + 1;
  const { protocolVersion, address } = node as Node;
  const join = { id, incarnation: 'f'.repeat(16), address, zone: '', role: 'data', nowMs: 0, protocolVersion } as const;
  member.node?.propose({ kind: 'join', ...join });
  await c.until(() => memberAt(c.map, address)?.id === id);
  t.is(member.node?.context.control.successorOf(control.nodeId, incarnation, address), address);
  process?.resume(true);
  await c.sleep(6000);
  t.true(isMarked(seat));
});

scenario('a member closes the connections of a silent process when it accepts a copy of it', {}, async (t, c) => {
  const old = followerOf(c);
  const { peers } = ((commanderOf(c.sim) as Seat).node as Node).context.control;
  old.process?.pause();
  await c.sleep(2000);
  const copy = c.sim.cloneSeat(old);
  c.sim.startNode(copy);
  while (peers.at(copy.address) === null) await c.sleep(0.1);
  t.is(peers.at(old.address), null);
});

scenario('a replacement that restarts without a commander ignores the claim of a thawed process', {}, async (t, c) => {
  const { old, replacement, thaw } = await replaceFrozen(c);
  // A process of 0.5.0 keeps running, and reports itself as serving.
  (old.node as Node).context.control.failAsClone = () => undefined;
  thaw();
  c.kill();
  c.sim.seats = [...c.seats, old]; // Discovery finds the machines in this list.
  c.boot([replacement]);
  await c.sleep(30_000);
  t.true(c.logged('peer refuses').some(({ message }) => `${message}`.endsWith(`${old.address} is serving`)));
  t.false(isMarked(replacement));
});

scenario(
  'a thawed single node does not keep its replacement from a shared store',
  { nodes: 1, store: SHARED_THROUGH, isObserved: false },
  async (t, c) => {
    const replaced = await replaceFrozen(c, c.seats[0]);
    await c.sim.addClient({}, 1, [replaced.replacement.address]).client.put('other', 'v');
    replaced.thaw();
    await c.sleep(8000);
    await c.stop([replaced.replacement]);
    await c.sleep(2000);
    await assertRecovers(t, c, replaced);
  },
);
