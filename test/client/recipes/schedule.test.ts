/** Schedules on a simulated cluster. */
import { scenario } from '../../node/support/stored-cluster.ts';

scenario('a schedule runs each occurrence once', {}, async (t, c) => {
  const runs: number[] = [];
  const signal = new AbortController();
  const calls = [1, 2].map(() =>
    t.throwsAsync(
      c.sim
        .addClient()
        .client.namespace('{a}/')
        .schedule('j', { cron: '* * * * * *', signal: signal.signal }, (run) => runs.push(+run.scheduledAt)),
      { code: 'KV_ABORTED' },
    ),
  );
  await c.sleep(5000);
  signal.abort();
  await Promise.all(calls);
  t.true(runs.length >= 4);
  t.deepEqual(
    runs,
    runs.map((_, at) => (runs[0] as number) + 1000 * at),
  );
});
