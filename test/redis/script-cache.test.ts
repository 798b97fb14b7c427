import { hash } from 'node:crypto';
import test from 'ava';
import type { Clock } from '../../src/base/ports.ts';
import { Scripts } from '../../src/redis/scripts.ts';
import { scenario } from '../node/support/stored-cluster.ts';
import { SimGateway } from './support/simulated.ts';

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

scenario('SCRIPT LOAD makes a cached script the last one that a full cache evicts', {}, async (t, c) => {
  const redis = await new SimGateway(c).connect();
  const load = async (id: number) => `${await redis.call('SCRIPT', 'LOAD', `return ${id} --`.padEnd(65_000))}`;
  const [first, second] = [await load(0), await load(1)];
  for (let id = 2; id < 300; id += 1) await load(id === 200 ? 0 : id);
  t.deepEqual(await redis.call('SCRIPT', 'EXISTS', first, second), [1, 0]);
});
