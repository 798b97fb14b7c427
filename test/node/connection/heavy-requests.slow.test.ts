/**
 * Expensive requests are charged by their cost, so that many of them on one connection do not delay other connections.
 */
import test from 'ava';
import * as exported from '../../../src/protocol/export-codec.ts';
import { frame } from '../../helpers/bodies.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';
import { RawClient } from '../../helpers/raw-client.ts';
import { codeIn } from '../../helpers/raw-session.ts';

const MIB = 1024 * 1024;

test('a node answers a PING while another connection floods it with requests for the checksum of a large value', async (t) => {
  const node = await readyNode(t);
  await using client = await connect([node.address], { codec: 'buffer' });
  await client.put('large', Buffer.alloc(16 * MIB, 7));
  const heavy = await RawClient.login(node.address);
  const light = await RawClient.login(node.address);
  const body = Buffer.alloc(exported.HASH_KEY + 5);
  body.writeUInt32BE(60_000, 0);
  body[exported.HASH_KIND] = exported.HashKind.value;
  body.writeUInt16BE(5, exported.HASH_KEY_LENGTH);
  body.write('large', exported.HASH_KEY);
  const count = 200;
  heavy.sendBytes(Buffer.concat(Array.from({ length: count }, (_, id) => frame('HASH', id, body))));
  const answers = Array.from({ length: count }, (_, id) => heavy.reply(id));
  let last = false;
  void Promise.all(answers).then(() => {
    last = true;
  });
  t.is((await light.request('PING', 1)).opcode, 'PONG');
  t.false(last);
  const codes = new Set(
    (await Promise.all(answers)).map((reply) => (reply.opcode === 'FAIL' ? codeIn(reply) : reply.opcode)),
  );
  t.true(codes.has('HSHD'));
  codes.delete('HSHD');
  t.deepEqual(
    [...codes].filter((code) => code !== 'KV_OVERLOADED'),
    [],
  );
  heavy.destroy();
  light.destroy();
});
