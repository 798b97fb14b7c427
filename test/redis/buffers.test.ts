import test from 'ava';
import { Arena } from '../../src/base/arena.ts';
import type { NodeContext } from '../../src/node/context.ts';
import { NodeMemory } from '../../src/node/node-memory.ts';
import { Buffers } from '../../src/redis/buffers.ts';
import type { Connection } from '../../src/redis/connection.ts';

const MIB = 1024 * 1024;

/** Returns two connections of a node with a soft limit of 32 MiB. When resumed, each requests memory for a large value. */
function setUp(): { buffers: Buffers; first: Connection; second: Connection; continued: number[] } {
  const buffers = new Buffers({ memory: new NodeMemory(new Arena(), 128 * MIB) } as NodeContext, new Set());
  const continued: number[] = [];
  const connectionOf = (id: number): Connection => {
    const resume = (): void => void (buffers.mayContinue(connection, 16 * MIB) && continued.push(id));
    const connection = {
      id,
      countedBytes: 0,
      expectedBytes: 0,
      isClosed: false,

      resume,
    } as Connection;
    return connection;
  };
  return { buffers, first: connectionOf(1), second: connectionOf(2), continued };
}

test('Redis connections are limited to a share only while their memory and expected replies exceed the soft limit', (t) => {
  const { buffers, first, second } = setUp();
  buffers.count(first, 16 * MIB, 0);
  t.is(buffers.shareBytes, Number.POSITIVE_INFINITY);
  buffers.count(second, 1000, 16 * MIB);
  t.is(buffers.shareBytes, 4 * MIB);
  buffers.count(second, 0, 0);
  t.is(buffers.shareBytes, Number.POSITIVE_INFINITY);
});

test('above the soft limit, large Redis commands take turns, a stalled one loses its turn, and small ones never wait', async (t) => {
  const { buffers, first, second, continued } = setUp();
  buffers.count(first, 32 * MIB, 0);
  first.resume();
  second.resume();
  t.deepEqual(continued, [1]);
  t.true(buffers.mayContinue(second, 1000));
  buffers.rotate();
  t.deepEqual(continued, [1], 'the first command has grown since the last rotation');
  buffers.rotate();
  t.deepEqual(continued, [1, 2]);
  buffers.endTurn(second);
  await Promise.resolve();
  t.deepEqual(continued, [1, 2, 1]);
});

test('near the process size, Redis connections are limited to a share from a quarter of the soft limit', (t) => {
  const memory = { limits: { buffers: 32 * MIB }, bufferBytesMax: 32 * MIB };
  const buffers = new Buffers({ memory } as NodeContext, new Set());
  const { first, second } = setUp();
  buffers.count(first, 4 * MIB, 16 * MIB);
  t.is(buffers.shareBytes, Number.POSITIVE_INFINITY);
  buffers.count(second, 4 * MIB, 0);
  t.is(buffers.shareBytes, 4 * MIB);
});

test('a large Redis command that waits for the cluster retains its turn, but only for a limited time', (t) => {
  const { buffers, first, second, continued } = setUp();
  buffers.count(Object.assign(first, { outputBytes: 0, scheduler: { size: 1 } }), 32 * MIB, 0);
  first.resume();
  second.resume();
  for (let check = 1; check < 48; check += 1) buffers.rotate();
  t.deepEqual(continued, [1]);
  buffers.rotate();
  t.deepEqual(continued, [1, 2]);
});
