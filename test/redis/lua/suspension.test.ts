/** X14: scripts that reach their time limit because the operating system has suspended the node. */
import { mock } from 'node:test';
import { Attempt } from '../../../src/redis/lua/attempt.ts';
import { outOfTime } from '../../../src/redis/lua/limits.ts';
import { scenario } from '../../node/support/stored-cluster.ts';
import { SimGateway } from '../support/simulated.ts';
import { engine } from './support/scripts.ts';

const SCRIPT = "local sum = redis.call('incr', KEYS[1]) for i = 1, 1000 do end return sum";

scenario(
  'a script that times out with little CPU time gets one more attempt, and takes effect once',
  {},
  async (t, c) => {
    const client = await new SimGateway(c).connect();
    let cpuMs = 0;
    t.teardown(() => mock.reset());
    mock.method(process, 'threadCpuUsage', () => ({ user: cpuMs * 1000, system: 0 }));
    mock.method(engine, 'compile', outOfTime, { times: 1 });
    const sha = `${await client.call('SCRIPT', 'LOAD', SCRIPT)}`;
    const runWithTimeouts = async (times: number, usedCpuMs: number): Promise<string> => {
      const timeOut = (): never => {
        cpuMs += usedCpuMs;
        throw outOfTime();
      };
      mock.method(Attempt.prototype, 'checkTime', timeOut, { times });
      return `${await client.call('EVALSHA', sha, 1, 'a')}`;
    };

    t.is(await runWithTimeouts(1, 1), '1');
    t.regex(await runWithTimeouts(2, 1), /exceeded the time limit/);
    t.regex(await runWithTimeouts(1, 90), /exceeded the time limit/);
    t.is(await c.client.get('a'), '1');
  },
);
