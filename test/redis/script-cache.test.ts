import { hash } from 'node:crypto';
import test from 'ava';
import type { Clock } from '../../src/base/ports.ts';
import { Scripts } from '../../src/redis/scripts.ts';

const ANNA = { name: 'anna' };
const SCRIPT = { sha: hash('sha1', 'return 1'), source: 'return 1' };
const scriptsWith = (...replies: unknown[]): Scripts =>
  new Scripts({} as Clock, { queryAll: () => replies.map((reply) => Promise.resolve(reply)) });

test('a script from another node is rejected if it has the wrong hash', async (t) => {
  t.is(await scriptsWith('return 2', 7, null).find(ANNA, SCRIPT.sha), null);
});

test('a script from another node is cached without waiting for a stalled node or loading Lua', async (t) => {
  const scripts = scriptsWith(new Promise(() => undefined), 'return 2', SCRIPT.source);
  t.deepEqual(await scripts.find(ANNA, SCRIPT.sha), SCRIPT);
  t.deepEqual(scripts.get(ANNA, SCRIPT.sha), SCRIPT);
  t.is(scripts.engine, null);
});

test('a script that is in flight during a flush is not cached', async (t) => {
  const scripts = scriptsWith(SCRIPT.source);
  const finding = scripts.find(ANNA, SCRIPT.sha);
  scripts.forget(ANNA);
  await finding;
  t.is(scripts.get(ANNA, SCRIPT.sha), undefined);
});
