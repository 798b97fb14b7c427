/** What a node requires of a peer that logs in. */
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
function login(named: string, members: readonly string[]): Said {
  const connection = new ScriptedNode({ secret: Buffer.from(SECRET), members }).connect();
  const peer = peerHello({ address: OTHER, members, partitions: 4 });
  const own = hello({ role: 1, peer });
  const challenge = decodeOne(connection.send(frame('HELO', 0, own)));
  const called = named === '' ? Buffer.alloc(0) : text8(named);
  const parts = named === '' ? ['caller', own, challenge.body] : ['node caller', challenge.body, called, own];
  const hmac = createHmac('sha256', SECRET);
  for (const part of parts) hmac.update(part);
  const [answer] = decodeChunks([connection.send(frame('PROV', 0, Buffer.concat([hmac.digest(), called])))]);
  const text = answer?.opcode === 'FAIL' ? Buffer.from(answer.body).toString('utf8', 2) : '';
  return { challenge, answer: `${answer?.opcode} ${text}` };
}

test('a peer can log in only if its proof of the cluster secret also signs the address that it connected to', (t) => {
  const { challenge, answer } = login(ADDRESS, [ADDRESS, OTHER]);
  t.deepEqual([...challenge.body.subarray(16)], [0, 9], 'who does not know the secret is told nothing more');
  t.regex(answer, /^WLCM/);
  t.regex(login('', [ADDRESS, OTHER]).answer, /^FAIL the secret is wrong/);
});

test('a node rejects a peer that dialled an address other than the advertised one, and suggests --advertise', (t) => {
  const { answer } = login('10.0.0.3:6234', [ADDRESS, OTHER]);
  t.regex(
    answer,
    /^FAIL the caller dialled 10\.0\.0\.3:6234, but the node at that address advertises 127\.0\.0\.1:6234; .*restart that node with --advertise 10\.0\.0\.3:6234/,
  );
});
