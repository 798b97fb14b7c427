/** Runs a very short microbenchmark with real processes, without asserting timings. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { type MicroReport, toMarkdown } from '../../../tools/bench/micro/report.ts';
import { needs } from '../../helpers/needs.ts';

const program = fileURLToPath(new URL('../../../tools/bench/micro/micro.ts', import.meta.url));
const keys = 2000;
const args = `--only hash-slot,tables,node,redis --sizes ${keys} --seconds 0.001 --rounds 2 --json`;

test('the microbenchmark reports timings and memory use even if Redis is not installed for comparison', async (t) => {
  const { stdout } = await promisify(execFile)(process.execPath, [program, ...args.split(' ')], {
    env: { ...process.env, PATH: '' },
  });
  const report = JSON.parse(stdout) as MicroReport;
  const text = toMarkdown(report);

  t.is(report.paths.length, 2);
  for (const { name, nanos } of report.paths) {
    t.true(nanos.min > 0 && nanos.min <= nanos.median && nanos.median <= nanos.max, name);
    t.true(text.includes(`| ${name}`));
  }

  const [tables, node, redis] = report.memory.map(({ figures }) => figures);
  if (typeof tables !== 'object' || typeof node !== 'object') return t.fail('no figures');
  t.like(tables.parts, { data: keys * 80, blocks: keys * 16 });
  t.true((tables.parts?.index ?? 0) > 0);
  t.true(tables.mixPauses !== null && node.mixPauses !== null);
  t.true(node.mixPerSecond > 0);
  t.is(redis, 'redis-server is not installed');
  t.true(text.includes('redis-server, through ioredis: redis-server is not installed'));
});

needs('redis')('the microbenchmark measures the memory use of Redis', async (t) => {
  const { stdout } = await promisify(execFile)(process.execPath, [
    program,
    ...`--only redis --sizes ${keys} --json`.split(' '),
  ]);
  const figures = (JSON.parse(stdout) as MicroReport).memory[0]?.figures;
  t.true(typeof figures === 'object' && figures.usedBytes > keys * 80);
});
