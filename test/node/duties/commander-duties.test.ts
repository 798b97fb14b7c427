/** How the commander treats a dead member after the commander itself was paused. */
import test from 'ava';
import { SILENT_MS } from '../../../src/cluster/failure-detector.ts';
import type { Uploads } from '../../../src/node/connection/uploads.ts';
import { CommanderDuties } from '../../../src/node/duties/commander-duties.ts';
import { HealthReports } from '../../../src/node/peers/health-reports.ts';
import { Peer } from '../../../src/node/peers/peer.ts';
import type { HandOvers } from '../../../src/node/replication/hand-overs.ts';
import { mapOf, withMember } from '../../helpers/cluster-maps.ts';
import { contextOf } from '../support/context.ts';

const addresses = ['10.0.0.1:1', '10.0.0.2:1', '10.0.0.3:1'];

test('a pause of the Raft leader does not cause a dead member to be marked as up', (t) => {
  const clusterMap = mapOf({ addresses });
  const peers = addresses.map((name, slot) => {
    const peer = new Peer(slot, name, { host: name, port: 1 }, null as unknown as Uploads);
    peer.incarnation = Buffer.from(clusterMap.members[slot]?.incarnation ?? '', 'hex');
    peer.protocolVersion = clusterMap.settings.clusterVersion;
    return peer;
  });
  const proposed: string[] = [];
  const context = contextOf({
    ports: { clock: { monotonicMs: () => 0, unixMs: () => 1_800_000_000_000 } },
    members: { self: 0, anyPeerOf: (slot) => peers[slot] ?? null },
    clusterMap,
    control: {
      isCommander: true,
      propose: (command) => void proposed.push(`${command.kind} ${'slot' in command ? command.slot : ''}`),
    },
  });
  const duties = new CommanderDuties(context, null as unknown as HandOvers, new HealthReports(context));
  const [, , dead] = peers as [Peer, Peer, Peer];
  const tick = (nowMs: number): void => {
    context.nowMs = nowMs;
    (peers[1] as Peer).heardAtMs = nowMs;
    duties.tick([]);
  };
  tick(0);
  tick(SILENT_MS);
  t.deepEqual(proposed.splice(0), ['down 2']);

  context.clusterMap = withMember(clusterMap, 2, { health: 'down' });
  dead.resetHeartbeatTimeout(SILENT_MS + 300, 300);
  tick(SILENT_MS + 300);
  t.deepEqual(proposed, [], 'the member has sent nothing');
  dead.stalledUntilMs = SILENT_MS + 350;
  tick(SILENT_MS + 320);
  t.deepEqual(proposed, [], 'a stall that is reported late is no sign of life');

  dead.heardAtMs = SILENT_MS + 400;
  tick(SILENT_MS + 400);
  t.deepEqual(proposed, ['up 2'], 'the member has sent a heartbeat');
});
