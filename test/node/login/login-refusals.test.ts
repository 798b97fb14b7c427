/** Logging of rejected logins, and the login timeout, with a manual clock. */

import { createHmac } from 'node:crypto';
import test from 'ava';
import { GOODBYE_MS } from '../../../src/node/connection/connection.ts';
import { LINES_MAX, PERIOD_MS } from '../../../src/node/login/rejection-log.ts';
import { LOGIN_TIMEOUT_MS, PROTOCOL_VERSION } from '../../../src/protocol/limits.ts';
import { frame, hello, type PeerParts, peerHello } from '../../helpers/bodies.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { type LogLine, ScriptedNode } from '../../helpers/scripted-node.ts';

/** Returns the log lines about rejected logins. */
function refusals({ logged }: ScriptedNode): LogLine[] {
  return logged.filter(({ event }) => event === 'login refused');
}

test('a rejected login is logged with its cause', (t) => {
  const scripted = new ScriptedNode();
  scripted.connect().send(frame('HELO', 0, hello({ cluster: 'another' })));
  t.like(refusals(scripted), [
    { level: 'warn', event: 'login refused', fields: { from: 'fake:1', code: 'KV_WRONG_CLUSTER' } },
  ]);
  t.is(refusals(scripted).length, 1);
});

test('a node logs a connection that sends invalid bytes instead of a login', (t) => {
  const scripted = new ScriptedNode();
  scripted.connect().send(Buffer.alloc(20, 0xff));
  t.like(refusals(scripted), [{ event: 'login refused', fields: { code: 'KV_BAD_FRAME' } }]);
});

test('repeated login rejections with the same cause are logged once', (t) => {
  const scripted = new ScriptedNode();
  for (let times = 0; times < 50; times += 1) scripted.connect().send(frame('HELO', 0, hello({ cluster: 'another' })));
  t.is(refusals(scripted).length, 1);
  scripted.connect().send(frame('HELO', 0, hello({ versionOldest: PROTOCOL_VERSION + 1, version: 3 })));
  t.is(refusals(scripted).length, 2, 'another cause');
});

test('a node rate-limits log lines about rejected logins and counts the suppressed ones', (t) => {
  const scripted = new ScriptedNode();
  for (let one = 0; one < 500; one += 1) {
    scripted.connect().send(frame('HELO', 0, hello({ cluster: `c${one}` })));
    scripted.connect().send(frame(`A${100 + one}`, 0));
  }
  t.is(refusals(scripted).length, LINES_MAX);
  scripted.advance(PERIOD_MS);
  t.like(scripted.logged.at(-1), {
    event: 'more logins refused',
    fields: { times: { KV_WRONG_CLUSTER: 500 - LINES_MAX / 2, KV_BAD_FRAME: 500 - LINES_MAX / 2 } },
  });
  const { length } = scripted.logged;
  scripted.advance(3 * PERIOD_MS);
  t.is(scripted.logged.length, length, 'nobody was refused since');
  scripted.connect().send(frame('HELO', 0, hello({ cluster: 'new' })));
  t.is(refusals(scripted).length, LINES_MAX + 1);
});

test('a rejected login is logged despite the log rate limit if the client knows the cluster secret', (t) => {
  const secret = Buffer.from('secret');
  const scripted = new ScriptedNode({ secret });
  for (let one = 0; one < 2 * LINES_MAX; one += 1) scripted.connect().send(frame(`A${100 + one}`, 0));
  const own = hello({ cluster: 'another' });
  const known = scripted.connect();
  const { body: nonce } = decodeOne(known.send(frame('HELO', 0, own)));
  known.send(frame('PROV', 0, createHmac('sha256', secret).update('caller').update(own).update(nonce).digest()));
  t.like(refusals(scripted).at(-1), { fields: { code: 'KV_WRONG_CLUSTER' } });
});

test('rejected clients that do not close their connection are dropped without a log line', (t) => {
  const scripted = new ScriptedNode();
  const connections = Array.from({ length: 30 }, () => scripted.connect());
  for (const connection of connections) connection.send(frame('NONE', 0));
  scripted.advance(GOODBYE_MS + 3000);
  t.true(connections.every(({ channel }) => channel.destroyed));
  t.deepEqual(
    scripted.logged.filter(({ event }) => event === 'connection dropped'),
    [],
  );
});

test('a login that does not complete in time is rejected and its connection closed', async (t) => {
  const scripted = new ScriptedNode({ secret: Buffer.from('secret') });
  const connections = [scripted.connect(), scripted.connect(), scripted.connect()] as const;
  connections[1].send(frame('HELO', 0, hello()).subarray(0, 10));
  connections[2].send(frame('HELO', 0, hello()));
  scripted.advance(LOGIN_TIMEOUT_MS - 1);
  t.deepEqual(
    connections.map(({ channel }) => channel.ended),
    [false, false, false],
  );
  scripted.advance(1);
  await new Promise((resolve) => setImmediate(resolve));
  // A client that has sent nothing may speak another protocol, so it gets no frame.
  t.true(connections[0].channel.ended);
  t.is(connections[0].received().length, 0);
  for (const connection of connections.slice(1)) {
    t.true(connection.channel.ended);
    t.is(decodeOne(connection.received()).opcode, 'FAIL');
  }
  t.like(refusals(scripted), [{ event: 'login refused', fields: { code: 'KV_DEADLINE' } }]);
});

test('the login timeout does not close a connection that has logged in', (t) => {
  const scripted = new ScriptedNode();
  const connection = scripted.connect();
  connection.send(frame('HELO', 0, hello()));
  scripted.advance(2 * LOGIN_TIMEOUT_MS);
  t.false(connection.channel.destroyed);
  t.is(decodeOne(connection.send(frame('PING', 1))).opcode, 'PONG');
});

test('a stopping node rejects logins', async (t) => {
  const scripted = new ScriptedNode();
  void scripted.node.stop(1000);
  await new Promise((resolve) => setImmediate(resolve));
  const { opcode, body } = decodeOne(scripted.connect().send(frame('HELO', 0, hello())));
  t.is(opcode, 'FAIL');
  t.is(Buffer.from(body).readUInt16BE(0), 27);
});

const ADDRESS = '127.0.0.1:6234';
const OTHER = '127.0.0.2:6234';

/** Returns the reply to a peer's login. By default, the node still waits for its other initial member. */
function answerTo(peer: PeerParts, members: readonly string[] = [ADDRESS, OTHER]): string {
  const scripted = new ScriptedNode({ members });
  const said = decodeOne(scripted.connect().send(frame('HELO', 0, hello({ role: 1, peer: peerHello(peer) }))));
  return said.opcode === 'FAIL'
    ? `${refusals(scripted)[0]?.fields.code} ${Buffer.from(said.body).subarray(2)}`
    : said.opcode;
}

test('before bootstrap, a node rejects a peer with a different --peers list and names the addresses that differ', (t) => {
  const peer = { partitions: 4, address: OTHER, members: [OTHER, '10.0.0.9:6234'] };
  t.regex(answerTo(peer), /^KV_CONFIG_MISMATCH .*--peers of 127\.0\.0\.2:6234 also lists 10\.0\.0\.9:6234/);
  t.regex(answerTo(peer), /--peers of 127\.0\.0\.1:6234 also lists 127\.0\.0\.1:6234/);
});

test('the rejection of a peer lists every option that differs', (t) => {
  const said = answerTo({ address: OTHER, members: [ADDRESS, OTHER], partitions: 16, replicas: 2 });
  t.regex(said, /^KV_CONFIG_MISMATCH/);
  t.regex(said, /--partitions is 16 on 127\.0\.0\.2:\d+ and 4 on 127\.0\.0\.1:/);
  t.regex(said, /--replicas is 2 on 127\.0\.0\.2:\d+ and 3 on 127\.0\.0\.1:/);
});

test("a node rejects a peer that advertises the node's own address", (t) => {
  const peer = { address: ADDRESS, members: [ADDRESS] };
  t.regex(answerTo(peer), /^KV_CONFIG_MISMATCH both nodes advertise the address 127\.0\.0\.1:6234/);
  t.regex(answerTo(peer, [ADDRESS]), /^KV_CONFIG_MISMATCH both nodes advertise the address/);
});

test('a peer with a different cluster ID is rejected with KV_WRONG_CLUSTER', (t) => {
  const peer = { address: OTHER, members: [OTHER], clusterId: 'feedfeedfeedfeed' };
  t.regex(answerTo(peer, [ADDRESS]), /^KV_WRONG_CLUSTER .*feedfeedfeedfeed/);
});
