/**
 * Runs very short benchmarks with real processes. The tests check that they run and report, not how
 * fast anything is. They run one at a time, because together they would starve the tests of other files.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import type { Report } from '../../tools/bench/report.ts';
import { needs } from '../helpers/needs.ts';

const run = promisify(execFile);

/** Runs a tool and returns its output. */
function tool(file: string, args: string, env = process.env): Promise<{ stdout: string; stderr: string }> {
  const program = fileURLToPath(new URL(`../../tools/${file}`, import.meta.url));
  return run(process.execPath, [program, ...args.split(' ')], { env });
}

test.serial(
  'bench runs each workload against both keyval and a baseline echo server, and writes CPU profiles',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'keyval-bench-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const names = ['get-1', 'mix-64', 'lock-one-key-64'];
    const args = `--seconds 0.05 --warm-up 0.05 --pairs 2 --keys 500 --port 23100 --output json --cpu-prof ${folder}`;
    const { stdout, stderr } = await tool('bench/bench.ts', `${args} --cases ${names.join(',')}`);
    const { results, isProfiled } = JSON.parse(stdout) as Report;
    t.true(isProfiled);
    t.deepEqual(
      results.map((result) => `${result.case} ${result.contender}`),
      names.flatMap((name) => [`${name} keyval`, `${name} raw echo`]),
    );
    for (const { slices } of results) {
      t.is(slices.length, 2);
      t.true(
        slices.every(
          ({ perSecond, clientMicros, serverMicros }) => perSecond > 0 && clientMicros > 0 && serverMicros >= 0,
        ),
      );
    }
    t.is(readdirSync(folder).length, names.length * 2 * 2);
    t.regex(stderr, /node: busy .*\n +\d/);
  },
);

test.serial(
  'the fairness benchmark reports how often each competing worker got the lock and how long it waited',
  async (t) => {
    const { stdout } = await tool(
      'bench/fairness.ts',
      '--loops 3 --clients 2 --seconds 0.5 --warm-up 0.1 --port 23120',
    );
    t.regex(
      stdout,
      /^3 loops, one lock: [1-9]\d* sections, .*\nsections of a loop: \d+ to \d+, ratio .*\n.*\nwait in ms: p50 /,
    );
  },
);

test.serial(
  'the fairness benchmark measures every worker even if the run is too short for one acquire and release',
  async (t) => {
    const { stdout } = await tool('bench/fairness.ts', '--loops 8 --seconds 0.0001 --warm-up 0.0001 --port 23190');
    t.regex(stdout, /\nsections of a loop: [1-9]\d* to /);
    t.notRegex(stdout, /^sections of a loop.*NaN/m);
  },
);

test.serial('the busy-key benchmark checks the order of its calls and reports their latency', async (t) => {
  const { stdout } = await tool('bench/busy-key.ts', '--rate 400 --seconds 0.25 --warm-up 0.25 --port 23190');
  t.regex(stdout, /^200 calls at 400 a second, 0 failed or out of order\nlatency in ms: p50 \d/);
});

/** Returns the cells of the result table, and the case and contender of each row. */
async function benchWithPeers(port: number, env = process.env): Promise<{ cells: string[][]; names: string[] }> {
  const args = `--peers --seconds 0.05 --warm-up 0.05 --pairs 1 --keys 100 --port ${port} --cases put-64,lock-one-key-64`;
  const { stdout } = await tool('bench/bench.ts', args, env);
  const rows = stdout.split('\n').filter((line) => line.startsWith('| '));
  const cells = rows.slice(2).map((row) => row.split('|').map((cell) => cell.trim()));
  return { cells, names: cells.map(([, measured, who]) => `${measured} ${who}`.trim()) };
}

test.serial(
  'bench --peers (compare with other systems) still measures keyval if Redis is missing, and says so',
  async (t) => {
    const { cells, names } = await benchWithPeers(23_140, { ...process.env, PATH: '' });
    t.deepEqual(names, ['put-64 keyval', 'raw echo', 'lock-one-key-64 keyval', 'raw echo', 'all Redis, redlock']);
    t.is(cells.at(-1)?.[3], 'not measured: redis-server is not installed');
  },
);

needs('redis').serial('bench --peers measures Redis and redlock as well as keyval', async (t) => {
  t.timeout(300_000, 'nine Redis servers and four clients share the CPU with other tests');
  const { cells, names } = await benchWithPeers(23_160);
  const locks = ['lock-one-key-64 keyval', 'raw echo', 'redlock', 'redlock, retries after 20 ms'];
  t.deepEqual(names, ['put-64 keyval', 'raw echo', 'Redis', 'Redis, WAIT 1 after SET', ...locks]);
  for (const [, , , perSecond = ''] of cells) t.regex(perSecond, /^[\d,.]*[1-9]/);
});

test.serial('the deadlock benchmark reports results for a queue of 200 waiters', async (t) => {
  const { stdout } = await tool('bench/deadlocks.ts', '--shapes queue --waits 200 --port 23130').catch(
    (failed: { stdout: string }) => failed, // exit code 1 only means that this machine was too slow
  );
  t.regex(stdout, /queue\W+200(?:[ |]+[\d.,]+){5}/);
});

test.serial(
  'the lock queue benchmark reports results for enqueue, cancel, timeout, grant and session end',
  async (t) => {
    const { stdout } = await tool('bench/wait-queues.ts', '--waits 100 --port 23180').catch(
      (failed: { stdout: string }) => failed,
    );
    t.regex(stdout, /enqueue.*cancel.*time out.*hand over.*end sessions[a-z ]+(?:[ |]+[\d.,]+){3}/s);
  },
);

test.serial('`bench <suite>` runs that suite, and lists the available suites if the name is unknown', async (t) => {
  t.regex((await tool('bench/run.ts', 'fairness --help')).stdout, /--loops/);
  t.regex((await tool('bench/run.ts', '--help')).stdout, /--against.*\n {2}fairness +\w/s);
  const error = await t.throwsAsync(tool('bench/run.ts', 'toString'));
  t.like(error, { code: 2 });
  t.regex(error.message, /unknown suite 'toString'.*\n {2}cluster /s);
});

needs('linux', 'redis').serial('the Redis benchmark measures pools and pipelines in database 1', async (t) => {
  const { stdout } = await tool('bench/redis.ts', '--keys 100 --loops 6 --rounds 1 --seconds 0.05 --warm-up 0.05');
  for (const connections of ['pool', 'pipeline'])
    t.regex(stdout, new RegExp(`mix, ${connections}\\W+one Redis\\W+[1-9]`));
  t.regex(stdout, /^Database 1,/m);
});

needs('linux', 'redis', 'git-history').serial(
  'the release benchmark builds the newest release and prints ratios to it',
  async (t) => {
    t.timeout(600_000, 'the benchmark builds a release and starts eight clusters');
    const { stdout } = await tool('bench/run.ts', 'release --quick');
    t.regex(stdout, /2 slices.*lock-callback-64.*mix, pool.*mix, pipeline.*one killed node: CPU/s);
    t.is(stdout.match(/\| the other checkout +\|.*\d \([\d.,]+–[\d.,]+\)/g)?.length, 7, stdout);
    t.notRegex(stdout, /NaN/);
  },
);
