/** The links from other nodes' liveness threads, and what a node sends to its own thread. The clock is manual. */
import test from 'ava';
import type { Connection } from '../../../src/node/connection/connection.ts';
import { LivenessLinks, STALL_REPORT_TTL_MS } from '../../../src/node/peers/liveness-links.ts';
import type { Peer } from '../../../src/node/peers/peer.ts';
import { encodeHello, Role } from '../../../src/protocol/hello-codec.ts';
import { LOGIN_FRAME_LENGTH_MAX } from '../../../src/protocol/limits.ts';
import type { HelloFields } from '../../../src/protocol/login.ts';
import { STALL_BYTES, type Stall, writeStall } from '../../../src/protocol/peer-codec.ts';
import { frame, u32 } from '../../helpers/bodies.ts';
import { decodeChunks } from '../../helpers/decode.ts';
import { encoded, encodedBody } from '../../helpers/encode.ts';
import { type ScriptedConnection, ScriptedNode } from '../../helpers/scripted-node.ts';
import { contextOf } from '../support/context.ts';

const MEMBERS = ['127.0.0.1:6234', '127.0.0.2:6234', '127.0.0.3:6234'];
/** The node under test is the last member, so the others dial it. */
const SELF = MEMBERS[2] as string;
const LIFE = new Uint8Array(8).fill(1);
const NEXT_LIFE = new Uint8Array(8).fill(2);
const NODE_ID = 77;

function helloOf(role: number, incarnation: Uint8Array): HelloFields {
  const address = MEMBERS[0] as string;
  const peer = { incarnation, nodeId: NODE_ID, clusterId: '', address, partitions: 4, replicas: 3, members: MEMBERS };
  return { role, flags: 0, cluster: 'keyval', name: address, owner: null, peer };
}

function stall(parts: Partial<Stall> = {}): Uint8Array {
  return encoded((writer) => writeStall(writer, { incarnation: LIFE, nodeId: NODE_ID, stalledMs: 400, ...parts }));
}

/** A node and the first member's links to it. */
class Bench {
  readonly scripted: ScriptedNode;

  constructor(secret: Uint8Array | null = null) {
    this.scripted = new ScriptedNode({ address: SELF, members: MEMBERS, secret });
  }

  login(role: number, incarnation: Uint8Array = LIFE): { link: ScriptedConnection; said: string } {
    const link = this.scripted.connect();
    const nonce = new Uint8Array(16).fill(9);
    const body = encodedBody((writer) =>
      encodeHello(writer, { ...helloOf(role, incarnation), versionOldest: 9, version: 9, nonce }),
    );
    return { link, said: saidBy(link.send(frame('HELO', 0, body))) };
  }

  get peer(): Peer {
    return this.scripted.node.context.peers.find(({ name }) => name === MEMBERS[0]) as Peer;
  }

  get isStalled(): boolean {
    return this.peer.isStalled(this.scripted.node.context.touch());
  }
}

/** Returns the opcodes of the frames, such as `WLCM BEAT`. A FAIL includes its message. */
function saidBy(bytes: Uint8Array): string {
  const frames = decodeChunks([bytes]);
  return frames
    .map(({ opcode, body }) => (opcode === 'FAIL' ? `FAIL ${Buffer.from(body).toString('utf8', 2)}` : opcode))
    .join(' ');
}

function linked(): { bench: Bench; link: ScriptedConnection } {
  const bench = new Bench();
  bench.login(Role.control);
  const { link, said } = bench.login(Role.liveness);
  if (said !== 'WLCM') throw new Error(said);
  return { bench, link };
}

test('when a peer reports that its event loop is blocked, the node treats that peer as stalled for the next 300 ms', (t) => {
  const { bench, link } = linked();
  t.false(bench.isStalled);
  link.send(stall());
  t.true(bench.isStalled);
  bench.scripted.advance(STALL_REPORT_TTL_MS - 1);
  t.true(bench.isStalled);
  link.send(stall({ stalledMs: 700 }));
  bench.scripted.advance(STALL_REPORT_TTL_MS - 1);
  t.true(bench.isStalled);
  bench.scripted.advance(1);
  t.false(bench.isStalled);
  const sent = bench.scripted.logged.filter(({ event }) => event === 'peer stalled');
  t.deepEqual(
    sent.map(({ fields }) => fields),
    [{ peer: MEMBERS[0], forMs: 400 }],
    'logged once for the stall',
  );
});

test('a report that the event loop of a peer is blocked does not count as a heartbeat', (t) => {
  const { bench, link } = linked();
  const { heardAtMs } = bench.peer;
  for (let at = 0; at < 7; at += 1) {
    bench.scripted.advance(100);
    link.send(stall());
  }
  t.is(bench.peer.heardAtMs, heardAtMs);
  t.is(bench.peer.state, 'silent');
  t.true(bench.isStalled);
});

test("R3: a peer's report that its event loop is blocked is ignored if it has the wrong node ID or process run ID", (t) => {
  const { bench, link } = linked();
  link.send(stall({ incarnation: NEXT_LIFE }));
  link.send(stall({ nodeId: NODE_ID + 1 }));
  t.false(bench.isStalled);
  t.false(link.channel.destroyed);
  link.send(stall());
  t.true(bench.isStalled);
  bench.scripted.advance(700);
  link.send(stall());
  bench.login(Role.control, NEXT_LIFE);
  t.false(bench.isStalled, 'the next incarnation does not stand still');
  link.send(stall());
  t.false(bench.isStalled);
});

test('a peer can open its separate connection for health checks only if the same run of its process has already opened the main connection', (t) => {
  const bench = new Bench();
  const refusal = /^FAIL HELO: 127\.0\.0\.1:6234 must open a control connection/;
  t.regex(bench.login(Role.liveness).said, refusal);
  bench.login(Role.control);
  t.regex(bench.login(Role.liveness, NEXT_LIFE).said, refusal);
  t.is(bench.login(Role.liveness).said, 'WLCM');
  t.regex(bench.login(Role.liveness + 1).said, /^FAIL HELO: unknown role 4/);
});

test('both the main and the health-check connection of a peer require the cluster secret', (t) => {
  const bench = new Bench(new TextEncoder().encode('the secret'));
  for (const role of [Role.control, Role.liveness]) {
    const { link, said } = bench.login(role);
    t.is(said, 'CHAL');
    t.is(
      saidBy(link.send(frame('PROV', 0, new Uint8Array(32)))),
      'FAIL the secret is wrong; check --secret-file (or the secret option)',
    );
  }
  t.is(bench.peer.liveness, null);
});

for (const [what, bytes] of [
  ['a heartbeat', frame('BEAT', 0, new Uint8Array(25))],
  ['a request', frame('PING', 1)],
  ['a control frame', frame('RTON', 0, new Uint8Array(18))],
  ['a stall that is cut short', frame('STLL', 0, new Uint8Array(STALL_BYTES - 1))],
  ['a frame that is too long', u32(LOGIN_FRAME_LENGTH_MAX + 1)],
] as const) {
  test(`a node closes a peer's health-check connection, but not its main connection, on receiving ${what}`, async (t) => {
    const { bench, link } = linked();
    const answer = link.send(bytes);
    await new Promise((resolve) => setImmediate(resolve));
    t.true(link.channel.destroyed || link.channel.ended);
    t.is(answer.length, 0);
    t.not(bench.peer.control, null);
    t.like(bench.scripted.logged.at(-1), { event: 'protocol error of a peer', fields: { peer: MEMBERS[0] } });
  });
}

test('a new health-check connection from a member replaces its previous one', (t) => {
  const { bench, link } = linked();
  const { link: second } = bench.login(Role.liveness);
  t.true(link.channel.destroyed);
  link.close();
  second.send(stall());
  t.true(bench.isStalled);
  second.close();
  t.is(bench.peer.liveness, null);
  t.is(bench.login(Role.liveness).said, 'WLCM');
});

// ---- this node's own stalls

test('the main thread notifies the health-check thread of each timer tick, of peer changes and of shutdown', (t) => {
  const said: string[] = [];
  const liveness = {
    ticked: () => void said.push('ticked'),
    peers: (addresses: readonly string[], { peer }: HelloFields) =>
      void said.push(`${addresses.join(' ')} of ${peer?.clusterId}`),
    close: () => Promise.resolve(void said.push('close')),
  };
  const up = { name: 'a:1', control: {} as Connection | null };
  const peers = [up, { name: 'b:1', control: null }] as unknown as Peer[];
  const links = new LivenessLinks(contextOf({ peers, ports: { liveness } }), { closed: () => undefined });
  const hello = helloOf(Role.liveness, LIFE);
  const founded = (clusterId: string): HelloFields =>
    hello.peer === null ? hello : { ...hello, peer: { ...hello.peer, clusterId } };
  const tick = (clusterId: string): string[] => {
    links.tick(() => founded(clusterId));
    return said.splice(0);
  };
  t.deepEqual(tick(''), ['ticked', 'a:1 of ']);
  t.deepEqual(tick(''), ['ticked']);
  t.deepEqual(tick('c1'), ['ticked', 'a:1 of c1']);
  links.linkLost(peers[0] as Peer);
  t.deepEqual([...tick('c1'), ...tick('c1')], ['ticked', ' of c1', 'ticked', 'a:1 of c1'], 'the thread reconnects');
  up.control = null;
  t.deepEqual(tick('c1'), ['ticked', ' of c1']);
  links.stop();
  t.deepEqual(said.splice(0), ['close']);
  t.deepEqual(tick('c1'), [], 'a node that has ended does not stand still');
});
