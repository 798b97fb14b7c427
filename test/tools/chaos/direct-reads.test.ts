/** Tests the detection of stale reads that are sent directly to one node. Uses port 27310. */
import { once } from 'node:events';
import { createServer, type Socket } from 'node:net';
import test from 'ava';
import type { Client } from '../../../src/index.ts';
import {
  CountingWrites,
  DirectReader,
  findUntestedModes,
  isStale,
  type Read,
} from '../../../tools/chaos/direct-reads.ts';
import { frame } from '../../helpers/bodies.ts';

const LISTEN = '127.0.0.1:27310';
const KEY_AT = 7;

/**
 * A fake node that replies to a read with the entry of `values`, or with a redirect if there is
 * none.
 */
function answering(values: ReadonlyMap<string, string>): (socket: Socket) => void {
  return (socket) => {
    let rest: Buffer = Buffer.alloc(0);
    socket.on('error', () => undefined);
    socket.on('data', (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk]);
      while (rest.length >= 12 && rest.length >= 4 + rest.readUInt32BE(0)) {
        const end = 4 + rest.readUInt32BE(0);
        const body = rest.subarray(12, end);
        if (rest.toString('latin1', 4, 8) === 'HELO') socket.write(frame('WLCM', 0));
        else socket.write(answerTo(body.toString('latin1', KEY_AT), rest.readUInt32BE(8), values));
        rest = rest.subarray(end);
      }
    });
  };
}

function answerTo(key: string, messageId: number, values: ReadonlyMap<string, string>): Uint8Array {
  const value = values.get(key);
  if (value === undefined) return frame('MOVD', messageId, Buffer.alloc(5));
  const body = Buffer.concat([Buffer.from([1]), Buffer.alloc(14), Buffer.from(value)]);
  return frame('GOTK', messageId, body);
}

test('a read sent directly to one node is flagged as stale if it misses an already acknowledged write', async (t) => {
  const values = new Map([
    ['fresh', '7'],
    ['ahead', '9'],
    ['old', '6'],
  ]);
  const server = createServer(answering(values)).listen(27310, '127.0.0.1');
  await once(server, 'listening');
  const keys = ['fresh', 'ahead', 'old', 'elsewhere'];
  const writes = new CountingWrites({} as Client, keys);
  for (const key of keys) writes.acknowledged.set(key, 7);
  const reader = await DirectReader.open(LISTEN, writes, keys, true);
  t.teardown(() => {
    reader.close();
    server.close();
  });
  const { reads } = reader;
  while (reads.filter(({ answer }) => answer === 'MOVD').length < 4) {
    await new Promise((resolve) => setImmediate(resolve));
  }
  t.deepEqual(
    new Set(reads.filter(isStale).map(({ key, answer, least }) => `${key} ${answer} ${least}`)),
    new Set(['old 6 7']),
  );
  t.true(reads.filter(({ answer }) => answer === 7 || answer === 9).length >= 4);
});

const read: Read = { key: 'k', mode: 'lease', least: 7, isAcrossPause: false, answer: 7 };

test('a read is flagged as stale if its value cannot be parsed', (t) => {
  t.false(isStale(read));
  t.true(isStale({ ...read, answer: Number.NaN }));
});

test('a read mode is untested until one of its reads returns a value after an acknowledged write', (t) => {
  t.deepEqual(findUntestedModes([]), ['strict', 'lease']);
  for (const change of [{ answer: null }, { answer: 'MOVD' }, { least: 0 }])
    t.deepEqual(findUntestedModes([read, { ...read, mode: 'strict', ...change }]), ['strict']);
});
