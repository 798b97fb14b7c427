/** What a node requires of a peer that logs in, depending on the protocol version of the peer. */
import { createHmac } from 'node:crypto';
import test from 'ava';
import { frame, hello, peerHello, text8 } from '../../helpers/bodies.ts';
import { type DecodedFrame, decodeChunks, decodeOne } from '../../helpers/decode.ts';
import { ScriptedNode } from '../../helpers/scripted-node.ts';

const SECRET = 'the secret of this cluster';
const ADDRESS = '127.0.0.1:6234';
const OTHER = '127.0.0.2:6234';

interface Said {
  readonly challenge: DecodedFrame;
  /** The reply to the proof. */
  readonly answer: string;
}

/**
 * Logs in as a peer. `named` is the address that the peer dialled, or '' to omit it. `members` are the initial members.
 */
function login(version: number, named: string, members: readonly string[]): Said {
  const connection = new ScriptedNode({ secret: Buffer.from(SECRET), members }).connect();
  const peer = peerHello({ address: OTHER, members, partitions: 4 });
  const own = hello({ version, role: 1, peer });
  const challenge = decodeOne(connection.send(frame('HELO', 0, own)));
  const called = named === '' ? Buffer.alloc(0) : text8(named);
  const parts = named === '' ? ['caller', own, challenge.body] : ['node caller', challenge.body, called, own];
  const hmac = createHmac('sha256', SECRET);
  for (const part of parts) hmac.update(part);
  const [answer] = decodeChunks([connection.send(frame('PROV', 0, Buffer.concat([hmac.digest(), called])))]);
  const text = answer?.opcode === 'FAIL' ? Buffer.from(answer.body).toString('utf8', 2) : '';
  return { challenge, answer: `${answer?.opcode} ${text}` };
}

test('on protocol version 2, a peer can log in only if its proof of the cluster secret also signs the address that it connected to', (t) => {
  const { challenge, answer } = login(2, ADDRESS, [ADDRESS, OTHER]);
  t.deepEqual([...challenge.body.subarray(16)], [0, 2], 'who does not know the secret is told nothing more');
  t.regex(answer, /^WLCM/);
  t.regex(login(2, '', [ADDRESS, OTHER]).answer, /^FAIL the secret is wrong/);
});

test('a node rejects a peer that dialled an address other than the advertised one, and suggests --advertise', (t) => {
  const { answer } = login(2, '10.0.0.3:6234', [ADDRESS, OTHER]);
  t.regex(
    answer,
    /^FAIL the caller dialled 10\.0\.0\.3:6234, but the node at that address advertises 127\.0\.0\.1:6234; .*restart that node with --advertise 10\.0\.0\.3:6234/,
  );
});

test('a peer on protocol version 1 can log in without signing the address that it connected to, unless the cluster requires a newer version', (t) => {
  const { challenge, answer } = login(1, '', [ADDRESS, OTHER]);
  t.is(challenge.body.length, 16);
  t.regex(answer, /^WLCM/);
  const late = login(1, '', [ADDRESS]);
  t.regex(
    late.answer,
    /^FAIL 127\.0\.0\.2:6234 supports only protocol version 1, but the cluster requires version \d+; upgrade that node/,
  );
});
