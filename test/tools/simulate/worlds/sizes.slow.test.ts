import test from 'ava';
import { Client } from '../../../../src/client/client.ts';
import { CatchUpUploads } from '../../../../src/node/replication/catch-up-uploads.ts';
import { type RunResult, runScenario } from '../../../../tools/simulate/scenario/scenario.ts';
import { type Choices, FIRST_WORLD_SEED } from '../../../../tools/simulate/worlds/draws.ts';

function runWorld(set: Choices): Promise<RunResult> {
  return runScenario({
    seed: FIRST_WORLD_SEED + 1,
    seconds: 1,
    nodes: 3,
    faults: [],
    set: {
      replicas: '3',
      'age-used-operations': 'young',
      min: '2',
      partitions: '1',
      'round-trip': '1',
      operator: 'false',
      policies: 'none',
      waves: 'none',
      'watch-backlog-bytes': '8192',
      'value-bytes': '65537',
      'catch-up-bytes': '65537',
      'catch-up-after': 'pause',
      ...set,
    },
  });
}

test.serial('a world passes the checks of its drawn sizes and of catch-up', async (t) => {
  const { breach, drawn } = await runWorld({ sizes: 'true', 'catch-up': 'true' });
  t.is(breach, null);
  t.like(drawn, { 'value-bytes': '65537', 'catch-up-bytes': '65537' });
});

test.serial('the size checks report a value that has lost its last byte', async (t) => {
  const { put } = Client.prototype;
  t.teardown(() => Object.assign(Client.prototype, { put }));
  Client.prototype.put = function (key, value, options) {
    return put.call(this, key, String(key).includes('sized_values') ? value.slice(0, -1) : value, options);
  };
  const { breach } = await runWorld({ sizes: 'true', 'catch-up': 'false' });
  t.regex(breach?.text ?? '', /of length 65537 as item 0, got .* of length 65536/);
});

test.serial('the catch-up check reports a backup that does not receive the large values that it missed', async (t) => {
  const { sendNext } = CatchUpUploads.prototype;
  t.teardown(() => Object.assign(CatchUpUploads.prototype, { sendNext }));
  CatchUpUploads.prototype.sendNext = () => undefined;
  const { breach } = await runWorld({ sizes: 'false', 'catch-up': 'true', 'workload-value-bytes': '16384' });
  t.is(breach?.rule, 'H7: catch-up');
});

test.serial('H7: backups rejoin in a seed whose large writes fill thin links', async (t) => {
  t.is((await runScenario({ seed: 7_190_002, load: 'large' })).breach, null);
});
