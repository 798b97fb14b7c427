/** Tests how a comparison batches, retries and ages its lookups. */
import { Readable } from 'node:stream';
import { setTimeout as sleep, setImmediate as turn } from 'node:timers/promises';
import test from 'ava';
import { Comparison } from '../../../src/cli/backup/comparison.ts';
import type { RestoreJob } from '../../../src/cli/backup/restore-run.ts';
import { RowExpiry } from '../../../src/cli/backup/row-expiry.ts';
import { RateLimiter } from '../../../src/cli/bulk/rate-limiter.ts';
import { readBackup } from '../../../src/durable/backup-reader.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { type BackupRow, fileOf, HEAD, row, saved } from '../../helpers/backups.ts';

/** Compares a backup that has each row in its own partition, and returns the counts. */
async function compare(rows: BackupRow[], digest: () => Promise<null>): Promise<Comparison['counts']> {
  const file = fileOf(
    rows.map((one, index) => saved(index, [one])),
    { ...HEAD, partitions: 4096, countsDowntime: true },
  );
  const job: RestoreJob = {
    source: { name: 'pipe', size: null, read: (visitor) => readBackup('pipe', Readable.from([file]), visitor) },
    prefix: new Uint8Array(),
    under: new Uint8Array(),
    acceptsLowerRevisions: false,
    expiry: new RowExpiry(false, () => HEAD.begunMs + 1),
    counters: { rows: 0, failed: 0, done: 0, total: 0, unit: 'bytes' },
  };
  const limits = { timeoutMs: 60_000, retryForMs: 60_000, signal: new AbortController().signal };
  const options = { ...limits, rateLimiter: new RateLimiter(undefined), report: () => Promise.resolve() };
  const comparison = new Comparison({ digest }, job, { ...options, records: { filterRows: async (all) => all } });
  await comparison.run();
  return comparison.counts;
}

for (const [count, bytes, expected] of [
  [1500, 1, 1024],
  [6, 2 ** 20, 4],
] as const) {
  test(`a comparison of ${bytes}-byte values looks up ${expected} keys concurrently, across partitions`, async (t) => {
    let [inFlight, most] = [0, 0];
    const rows = Array.from({ length: count }, (_, index) => row(`${index}`, new Uint8Array(bytes)));
    const { missing } = await compare(rows, async () => {
      inFlight += 1;
      most = Math.max(most, inFlight);
      await turn();
      inFlight -= 1;
      return null;
    });
    t.deepEqual([missing, most], [count, expected]);
  });
}

test('a comparison retries a lookup that fails temporarily, and counts its key once', async (t) => {
  const errors = [new KeyvalError('KV_NO_QUORUM', 'no primary')];
  const digest = (): Promise<null> => (errors.length > 0 ? Promise.reject(errors.pop()) : Promise.resolve(null));
  t.like(await compare([row('a', ''), row('b', '')], digest), { missing: 2 });
});

test('a key that expires during its lookup is not reported as missing', async (t) => {
  t.like(await compare([row('a', '', 1)], () => sleep(20, null)), { missing: 0, expired: 1 });
});
