/**
 * Builds a valid sequence of client messages, with one request of each type, as raw material for attacks. The sequence
 * can be replayed on any connection, because attaching an already attached session returns its existing attachment.
 */
import * as bodies from '../../test/helpers/bodies.ts';
import { frame } from '../../test/helpers/bodies.ts';
import { partitionOfKey } from '../chaos/watch.ts';
import type { AttackContext } from './attack.ts';
import { attachTo, keysOf, newSession } from './place.ts';
import { hello, Wire } from './wire.ts';

export const HELO: Buffer = frame('HELO', 0, hello());

const LARGE_BYTES = 70_000;
/** This lease outlasts an attack, but expires before it can affect the measurements of the next one. */
const LEASE_MS = 20_000;

/** Logs in and attaches a session. Returns the frames that a client would send after its login. */
export async function conversation({ nodes, random }: AttackContext): Promise<Buffer[]> {
  const { wire, welcome } = await Wire.login(nodes[0] as string);
  const session = newSession(random);
  const [key] = keysOf(welcome.table, 1, `conversation ${session.toString('hex')} `) as [string];
  const partition = partitionOfKey(key, welcome.table.partitions);
  const attachment = await attachTo(wire, welcome.table, key, session, LEASE_MS);
  wire.destroy();
  let sequence = 0;
  const write = (parts: Partial<bodies.WriteParts> = {}): Buffer => {
    sequence += 1;
    return bodies.write({ attachment, sequence, lowestUnanswered: 1, key, ...parts });
  };
  const piece = Buffer.alloc(LARGE_BYTES / 2, 0x5a);
  const lockQuery = { command: 'locks', from: { partition, slot: 0 }, limit: 1000, prefix: { key }, detailed: true };
  const requests: [opcode: string, body?: Uint8Array][] = [
    ['ATCH', bodies.attach({ partition, session, leaseMs: LEASE_MS })],
    ['PUTK', write({ payload: 'value' })],
    ['GETK', bodies.getk(key)],
    ['CASK', write({ flags: bodies.IF_REVISION, payload: 'other' })],
    ['DELK', write()],
    ['INCR', write({ payload: bodies.i64(1n) })],
    ['TTLK', write({ span: 60_000 })],
    ['RATE', write({ span: 1, payload: bodies.rateOf(2) })],
    [
      'PUTS',
      write({
        payload: bodies.rowsPayload([
          [key, 'first'],
          [key, 'second', 60_000],
        ]),
      }),
    ],
    [
      'ATOM',
      write({
        payload: bodies.operationsPayload([
          [3, key],
          [5, key, Buffer.alloc(10)],
        ]),
      }),
    ],
    [
      'MGET',
      bodies.multiGet([
        [3, key],
        [4, key],
      ]),
    ],
    ['POLL', bodies.poll({ range: key, flags: 5, positions: [[partition, 0n]] })],
    ['UNPL'],
    ['LCKK', write({ span: 1000 })],
    ['CLUS', Buffer.from(JSON.stringify(lockQuery))],
    ['ULKK', write({ revision: 1n })],
    ['CNCL', write({ payload: bodies.u32(7) })],
    ['KEEP', bodies.keep(session, [partition])],
    ['RNGE', bodies.range({ partitions: [partition], from: key, to: `${key}z` })],
    ['SCAN', bodies.scan({ partition })],
    ['STGE', bodies.upload(1, LARGE_BYTES, 0, piece)],
    ['STGE', bodies.upload(1, LARGE_BYTES, piece.length, piece)],
    ['PUTK', write({ flags: bodies.UPLOADED, payload: bodies.uploadReference(1, LARGE_BYTES) })],
    ['BTCH', Buffer.concat([frame('GETK', 101, bodies.getk(key)), frame('PING', 102, Buffer.from('ping'))])],
    ['PING', Buffer.from('a sign of life')],
    ['STAT'],
    ['TABL'],
    ['DROP'],
  ];
  return requests.map(([opcode, body], index) => frame(opcode, index + 1, body));
}
