/** A short run of the Redis scenario on real processes, and a run in which its checks must fail. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { judgeHistory } from '../../../src/testing/index.ts';
import { type ChaosOptions, chaosTool } from '../../../tools/chaos/options.ts';
import { RedisWorkload } from '../../../tools/chaos/redis/workload.ts';
import { runRedis } from '../../../tools/chaos/scenarios/redis.ts';
import { clockFrom } from '../../../tools/loadgen/clock.ts';
import { parseOptions } from '../../../tools/options.ts';
import { reservePort } from '../../../tools/reserve-port.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { readyNode } from '../../helpers/node.ts';

const ARGS = '--nodes 3 --seconds 2 --grants 2000 --kills 1 --pauses 0 --partitions 0 --nuisances 0 --seed 9';

function temporaryFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-chaos-test-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

test.serial(
  'Redis clients on all nodes see a linearizable history and exclusive locks while the primary is killed',
  async (t) => {
    t.timeout(300_000, 'the scenario starts node processes');
    const args = `${ARGS} --port ${await reservePort()}`.split(' ');
    const { values: options } = (await parseOptions(chaosTool, args)) as { values: ChaosOptions };
    const course = { options, folder: temporaryFolder(t), say: t.log, stop: new AbortController().signal };
    const { text, failures } = await runRedis(course);
    t.log(text);
    t.deepEqual(failures, []);
  },
);

test.serial('the checks of the Redis scenario fail if its nodes do not form one cluster', async (t) => {
  const endpoints = [(await readyNode(t)).address, (await readyNode(t)).address];
  await using client = await connect(endpoints[0] as string);
  const history = join(temporaryFolder(t), 'history');
  const nowNs = clockFrom(process.hrtime.bigint());
  const workload = new RedisWorkload({ endpoints, host: '127.0.0.1', client, history, nowNs, seed: 1 });
  const hasTwoHolders = (): boolean => workload.checks.failures.some((failure) => failure.includes('two holders'));
  await until(() => hasTwoHolders() && workload.checks.isComplete && workload.locks.grants >= 1500, {
    goal: 'a lock has two holders',
    timeoutMs: 50_000,
  }).finally(() => workload[Symbol.asyncDispose]());
  t.is(judgeHistory(history).verdict, 'violation');
});
