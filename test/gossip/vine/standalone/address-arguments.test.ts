/** Parsing the arguments of `listen` and `join`. */
import test from 'ava';
import { parseJoinArguments, parseListenArguments } from '../../../../src/gossip/vine/standalone/address-arguments.ts';

const callback = (): void => undefined;

test('listen() and join() accept the port, host, options and callback in any order', (t) => {
  for (const given of [
    [80, 'a', callback],
    [callback, 'a', '80'],
    ['a:80', undefined, callback],
    [{ host: 'a', port: '80' }, callback],
    [80, callback, { address: 'a' }],
  ]) {
    t.deepEqual(parseListenArguments(given), { host: 'a', port: 80, callback });
  }
  t.like(parseListenArguments([]), { host: null, port: 0 });
  t.like(parseListenArguments([':80']), { host: null, port: 80 });
  t.like(parseListenArguments(['::', 80]), { host: '::', port: 80 });
  t.like(parseJoinArguments([['a', 'b:1'], 80]), { hosts: ['a', 'b:1'], port: 80 });
  t.deepEqual(parseJoinArguments([[], 80]), { hosts: [], port: undefined, callback: undefined });
});

test('listen() and join() reject invalid or ambiguous arguments with KV_USAGE', (t) => {
  for (const given of [
    [-1],
    [1.5],
    [65_536],
    [Number.NaN],
    [1, 2],
    ['a', 'b'],
    ['a:1', 2],
    [''],
    [null],
    [{ prot: 1 }],
    [{ port: 'a' }],
  ])
    t.throws(() => parseListenArguments(given), { code: 'KV_USAGE' }, JSON.stringify(given));
  for (const given of [[], [undefined], [0], [true]]) t.throws(() => parseJoinArguments(given), { code: 'KV_USAGE' });
});
