/** The leader admits joining nodes, and ignores delayed requests from their previous incarnations. */
import test from 'ava';
import { bootstrapMap } from '../../../src/cluster/bootstrap-map.ts';
import type { Command } from '../../../src/cluster/commands.ts';
import { applyCommand } from '../../../src/cluster/reducer.ts';
import { JoinRequests } from '../../../src/node/control/join-requests.ts';
import { LinkedPeers } from '../../../src/node/control/linked-peers.ts';
import { peer } from './support/scripted-plane.ts';

function setUp(): {
  requests: JoinRequests;
  proposed: Command[];
  peers: LinkedPeers;
  lines: string[];
  passMs(ms: number): void;
} {
  let nowMs = 0;
  const proposed: Command[] = [];
  const lines: string[] = [];
  const peers = new LinkedPeers();
  const ports = {
    clock: { monotonicMs: (): number => nowMs, unixMs: (): number => 1e12 + nowMs },
    log: { write: (_: string, event: string): number => lines.push(event) },
  };
  const requests = new JoinRequests(
    ports as unknown as ConstructorParameters<typeof JoinRequests>[0],
    peers,
    (command) => proposed.push(command),
  );
  const passMs = (ms: number): void => {
    nowMs += ms;
  };
  return { requests, proposed, peers, lines, passMs };
}

const founders = [1, 2].map((id) => ({ ...peer(id), id }));
const clusterMap = bootstrapMap({
  clusterId: '1'.repeat(16),
  clusterName: 'test',
  clusterVersion: 9,
  foundedAtSeconds: 1,
  partitions: 1,
  replicas: 2,
  min: 1,
  maxLeaseMs: 1,
  onLoss: 'stop',
  isNew: true,
  members: founders,
});

test('repeated join requests of a restarted node cause at most one Raft proposal per second', (t) => {
  const { requests, proposed, passMs } = setUp();
  const incarnation = peer(2, { incarnation: 'ab'.repeat(8) });
  requests.onRequest(incarnation, clusterMap);
  requests.onRequest(incarnation, clusterMap);
  t.is(proposed.length, 1);
  passMs(1001);
  requests.onRequest(incarnation, clusterMap);
  t.is(proposed.length, 2);
});

test('a join request from a current member is not proposed', (t) => {
  const { requests, proposed } = setUp();
  requests.onRequest(peer(2), clusterMap);
  t.deepEqual(proposed, []);
  t.true(requests.wantsVote(2));
});

test('R3: a delayed join request from before a restart is ignored', (t) => {
  const { requests, proposed, passMs } = setUp();
  const incarnation = peer(2, { incarnation: 'ab'.repeat(8) });
  requests.onRequest(incarnation, clusterMap);
  const { clusterMap: second } = applyCommand(clusterMap, proposed[0] as Command);
  requests.clusterMapChanged(second, clusterMap);
  requests.onRequest(peer(2, { incarnation: 'cd'.repeat(8) }), second);
  const { clusterMap: third } = applyCommand(second, proposed[1] as Command);
  requests.clusterMapChanged(third, second);
  passMs(2000);
  requests.onRequest(peer(2), third);
  requests.onRequest(incarnation, third);
  t.is(proposed.length, 2);
});

test("R3: a join request is ignored unless it comes from the same run of the node's process as the current connection", (t) => {
  const { requests, proposed, peers } = setUp();
  peers.add('n2:1', { nodeId: 2, clusterId: '', incarnation: new Uint8Array(8).fill(0xcd), protocolVersion: 9 });
  requests.onRequest(peer(2, { incarnation: 'ab'.repeat(8) }), clusterMap);
  t.deepEqual(proposed, []);
  requests.onRequest(peer(2, { incarnation: 'cd'.repeat(8) }), clusterMap);
  t.is(proposed.length, 1);
});

test('when a new node asks to join with the address of an existing member, the conflict is logged once and nothing is proposed to Raft', (t) => {
  const { requests, proposed, lines } = setUp();
  const other = peer(9, { address: 'n2:1' });
  requests.onRequest(other, clusterMap);
  requests.onRequest(other, clusterMap);
  t.deepEqual(proposed, []);
  t.deepEqual(lines, ['join put off']);
});

test("the leader forgets a node's request to become a Raft voter if it is not repeated within 10 seconds", (t) => {
  const { requests, passMs } = setUp();
  requests.onRequest(peer(2), clusterMap);
  passMs(10_001);
  t.false(requests.wantsVote(2));
});
