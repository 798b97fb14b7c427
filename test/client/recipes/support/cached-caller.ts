/** A process that makes many concurrent `cached` calls. Its computations end when four processes have missed. */

import { answerQuestions } from '../../../../tools/child.ts';
import { until } from '../../../../tools/until.ts';
import { connect } from '../../../helpers/connect.ts';

answerQuestions(async ({ address, key, calls }: { address: string; key: string; calls: number }) => {
  await using kv = await connect(address, { leaseMs: 30_000, renewal: 'main' });
  let attempts = 0;
  const compute = async (): Promise<string> => {
    attempts += 1;
    await until(async () => (await kv.get(`${key}/missed`)) === '4');
    if (key === 'failing') throw new Error('the source is down');
    return `computed by ${process.pid}`;
  };
  const outcomes = Array.from({ length: calls }, () =>
    kv
      .cached(key, { ttlMs: 600_000, waitMs: 600_000, failFast: false }, compute)
      .catch((error: Error) => error.message),
  );
  await kv.get(key);
  await kv.incr(`${key}/missed`);
  return { outcomes: await Promise.all(outcomes), attempts };
});
