/** Tests the limit on wrong secrets in the binary protocol, on a node with a manual clock. */
import { createHmac } from 'node:crypto';
import test from 'ava';
import { GUESSES_PER_SOURCE, SOURCE_REFILL_MS } from '../../../src/node/access/guesses.ts';
import { decodeFail } from '../../../src/protocol/login.ts';
import { frame, hello, i64, peerHello, text8 } from '../../helpers/bodies.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { ScriptedNode } from '../../helpers/scripted-node.ts';

const SECRET = 'right';
const guarded = (): ScriptedNode => new ScriptedNode({ secret: Buffer.from(SECRET) });
const client = (id: number): Buffer => hello({ owner: i64(BigInt(id)) });

/** Logs in, and returns WLCM or the error code. */
function logIn(node: ScriptedNode, body: Buffer, secret: string, remoteAddress = 'here:1'): string {
  const connection = node.connect();
  Object.assign(connection.channel, { remoteAddress });
  const { body: nonce } = decodeOne(connection.send(frame('HELO', 0, body)));
  // Only the challenge for a node is longer than the nonce, and its proof covers the called address.
  const called = nonce.length > 16 ? text8(node.node.address) : Buffer.alloc(0);
  const parts =
    called.length > 0 ? [Buffer.from('node caller'), nonce, called, body] : [Buffer.from('caller'), body, nonce];
  const proof = createHmac('sha256', secret).update(Buffer.concat(parts)).digest();
  const answer = connection.send(frame('PROV', 0, Buffer.concat([proof, called])));
  connection.close();
  const opcode = answer.toString('latin1', 4, 8);
  return opcode === 'FAIL' ? decodeFail(decodeOne(answer).body).code : opcode;
}

/** Returns the distinct results of as many logins as one address may fail. */
function answersTo(one: (index: number) => string): string[] {
  return [...new Set(Array.from({ length: GUESSES_PER_SOURCE }, (_, index) => one(index)))];
}

test('after too many wrong secrets from one address, even the correct secret is rejected for a while', (t) => {
  const node = guarded();
  t.deepEqual(
    answersTo(() => logIn(node, hello(), SECRET)),
    ['WLCM'],
  );
  t.deepEqual(
    answersTo((id) => logIn(node, client(id), 'guess', `here:${id}`)),
    ['KV_UNAUTHORIZED'],
  );
  for (const secret of ['guess', SECRET]) t.is(logIn(node, hello(), secret), 'KV_OVERLOADED');
  t.is(logIn(node, hello(), SECRET, 'elsewhere:1'), 'WLCM');
  node.advance(SOURCE_REFILL_MS);
  t.deepEqual(
    [SECRET, 'guess', 'guess'].map((secret) => logIn(node, hello(), secret)),
    ['WLCM', 'KV_UNAUTHORIZED', 'KV_OVERLOADED'],
  );
});

test('when an IP address is blocked for sending wrong secrets, cluster members and clients that have logged in before can still log in from it', (t) => {
  const node = guarded();
  logIn(node, client(-1), SECRET);
  answersTo((id) => logIn(node, client(id), 'guess'));
  t.is(logIn(node, client(-1), SECRET), 'WLCM');
  const nodeOf = (clusterId: string): Buffer =>
    hello({ role: 1, cluster: 'other', peer: peerHello({ address: 'here:6234', members: [], clusterId }) });
  t.is(logIn(node, nodeOf('0123456789abcdef'), SECRET), 'KV_OVERLOADED');
  t.is(logIn(node, nodeOf(node.node.context.identity.clusterId), SECRET), 'KV_WRONG_CLUSTER', 'told after the proof');
});

test('a client that keeps sending an outdated secret does not get other clients blocked', (t) => {
  const node = guarded();
  for (const _ of [1, 2])
    t.deepEqual(
      answersTo(() => logIn(node, client(1), 'outdated')),
      ['KV_UNAUTHORIZED'],
    );
  t.is(logIn(node, client(1), SECRET), 'KV_UNAUTHORIZED');
  t.is(logIn(node, client(2), SECRET), 'WLCM');
});
