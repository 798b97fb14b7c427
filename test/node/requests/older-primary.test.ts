/** A node forwards the requests of a client that does not route to a primary of an older protocol version. */
import { VERSION_5, VERSION_6 } from '../../../src/base/versions.ts';
import { DoneOutcome } from '../../../src/protocol/client-codec.ts';
import { setPredecessor, WriteFlag } from '../../../src/protocol/write.ts';
import * as bodies from '../../helpers/bodies.ts';
import { decodeOne } from '../../helpers/decode.ts';
import { ScriptedConnection } from '../../helpers/scripted-node.ts';
import { nodeOf } from '../support/coordination.ts';
import { scenario } from '../support/stored-cluster.ts';

for (const version of [VERSION_5, VERSION_6]) {
  const isOlder = version < VERSION_6;
  const title = `a write that depends on an earlier write is ${isOlder ? 'not ' : ''}forwarded to a primary with protocol version ${version}`;
  scenario(title, {}, async (t, c) => {
    const node = nodeOf(c.backups[0]);
    const connection = new ScriptedConnection(node, () => undefined);
    const request = async (opcode: string, body: Buffer): Promise<{ opcode: string; body: Buffer }> => {
      const immediate = connection.send(bodies.frame(opcode, 0, body));
      await c.sleep(500);
      const reply = decodeOne(Buffer.concat([immediate, connection.received()]));
      return { opcode: reply.opcode, body: Buffer.from(reply.body) };
    };
    await request('HELO', bodies.hello({ version: VERSION_6, owner: bodies.OWNER }));
    const session = Buffer.concat([bodies.OWNER, Buffer.alloc(8, 7)]);
    const attachment = (await request('ATCH', bodies.attach({ partition: 0, session }))).body.readBigUInt64BE(1);
    const { members } = node.context;
    Object.assign(members.anyPeerOf(node.context.primaryOf(0)) as object, { protocolVersion: version });
    const write = (sequence: number, payload: string, flags = 0): Buffer =>
      bodies.write({ attachment, sequence, lowestUnanswered: 1, key: 'key', payload, flags });

    await request('PUTK', write(1, 'first'));
    const pipelined = write(2, 'second', WriteFlag.follows);
    setPredecessor(pipelined, 0, 1);
    const reply = await request('PUTK', pipelined);
    t.deepEqual([reply.opcode, reply.body[0]], ['DONE', isOlder ? DoneOutcome.early : DoneOutcome.applied]);
    t.is(await c.client.get('key'), isOlder ? 'first' : 'second');
    await request('PUTK', write(2, 'second'));
    const grant = await request('LCKK', write(3, '', WriteFlag.wantsValue));
    t.deepEqual([grant.opcode, grant.body.includes('second')], ['LKDK', true]);
  });
}
