import { mock } from 'node:test';
import { METRIC_KINDS } from '../../../src/protocol/operation-row.ts';
import { Pacer } from '../../../src/redis/execution/pacer.ts';
import { nodeOf } from '../../node/support/coordination.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { SimGateway } from '../support/simulated.ts';

const ACQUIRE =
  "if redis.call('exists', KEYS[1]) == 1 then return 0 end redis.call('set', KEYS[1], ARGV[1], 'px', 600000) return 1";
const RELEASE = "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0";

scenario(
  'X19: lock scripts skip their read, even after a pause, and see changes by other clients',
  {},
  async (t, c) => {
    const client = await new SimGateway(c).connect();
    const kv = c.client;
    const run = (script: string, owner: string) => client.call('EVAL', script, 1, 'job', owner);
    const reads = () => nodeOf(c.primary).requestStats.requests[METRIC_KINDS.indexOf('read')];
    const cycle = async () => {
      for (let round = 0; round < 5; round += 1)
        t.deepEqual([await run(ACQUIRE, 'a'), await run(RELEASE, 'a')], [1, 1]);
    };
    await cycle();
    t.is(reads(), 6);

    // One script seems to take a minute, as if the operating system had suspended the node.
    const { charge } = Pacer.prototype;
    const { clock } = nodeOf(c.backups[0]).context.ports;
    function chargeMore(this: Pacer, work: () => unknown): unknown {
      const earlierMs = clock.monotonicMs() - 60_000;
      mock.method(clock, 'monotonicMs', () => earlierMs, { times: 1 });
      return charge.call(this, work);
    }
    mock.method(Pacer.prototype, 'charge', chargeMore, { times: 1 });
    const startMs = c.sim.world.nowMs;
    await cycle();
    t.is(reads(), 6);
    t.true(c.sim.world.nowMs - startMs > 400, 'a predicted script waits for its share of the time (X14)');
    t.true(c.sim.world.nowMs - startMs < 2000, 'it does not wait for as long as the node was paused');

    t.is(await run(ACQUIRE, 'a'), 1);
    await kv.put('job', 'b');
    t.deepEqual([await run(RELEASE, 'a'), await kv.get('job')], [0, 'b']);
    await kv.put('other', 'b');
    t.deepEqual([await client.call('EVAL', ACQUIRE, 1, 'other', 'a'), await kv.get('other')], [0, 'b']);
  },
);
