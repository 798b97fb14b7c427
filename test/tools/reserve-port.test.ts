import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { probe } from '../../tools/cluster/addresses.ts';
import { FIRST_PORT, reservePort } from '../../tools/reserve-port.ts';

const COUNT = 100;

test('reservePort returns free ports below the ephemeral range that are unique across processes', async (t) => {
  const own = await Promise.all(Array.from({ length: COUNT }, reservePort));
  const program = `
    import { reservePort } from ${JSON.stringify(new URL('../../tools/reserve-port.ts', import.meta.url).href)};
    console.log(JSON.stringify(await Promise.all(Array.from({ length: ${COUNT} }, reservePort))));`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  const all: number[] = [...own, ...JSON.parse(stdout)];
  t.is(new Set(all).size, 2 * COUNT);
  t.true(all.every((port) => port < 32_768));
  for (const port of own) t.is(await probe({ host: '127.0.0.1', port }), 'free');
});

test('reserved ports start above 10080, the highest port that fetch rejects', async (t) => {
  t.true(FIRST_PORT > 10_080);
  t.true((await reservePort()) >= FIRST_PORT);
});
