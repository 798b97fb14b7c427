/** A process of the idempotent scenario. It handles the deliveries that its parent sends, and journals its attempts. */
import { subscribe } from 'node:diagnostics_channel';
import { appendFileSync, openSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type KeyvalError, LOCK_LOST_CHANNEL, type LockLoss } from '../../../src/index.ts';
import type { WorkEvent } from './judge.ts';

/** A delivery's result, or the code of its error. */
export type Reply = { readonly id: string } & ({ readonly token: string } | { readonly code: string });

const THROW_SHARE = 0.02;
/** Some attempts are slow, so that every fault meets running work. */
const SLOW = { share: 0.1, ms: 1000 };

const [endpoints = '', prefix = '', journalPath = ''] = process.argv.slice(2);
const journal = openSync(journalPath, 'a');
const kv = await connect(endpoints.split(','), { startOffline: true, leaseMs: 5000 });
const jobs = kv.on('warning', () => undefined).namespace(prefix);

/** The write is synchronous, so that it survives a kill. */
function record(event: WorkEvent): void {
  appendFileSync(journal, `${JSON.stringify(event)}\n`);
}

async function handle(id: string): Promise<Reply> {
  let token: string | undefined;
  try {
    const result = await jobs.idempotent(id, { ttlMs: 86_400_000, fingerprint: id }, async (run) => {
      token = `${run.token}`;
      record({ id, token, type: run.isRetry ? 'retry' : 'first' });
      await sleep(Math.random() < SLOW.share ? SLOW.ms : 5);
      if (Math.random() >= THROW_SHARE) return { token };
      record({ id, token, type: 'threw' });
      throw Object.assign(new Error('the work has failed'), { code: 'thrown by the work' });
    });
    if (token !== undefined) record({ id, token, type: 'succeeded' });
    return { id, token: result.token };
  } catch (error) {
    const { code, cause } = error as KeyvalError;
    if (token === undefined) return { id, code };
    // The cluster can notice the loss of a lock before the client does.
    if ((cause as KeyvalError | undefined)?.code === 'KV_FENCED') record({ id, token, type: 'lost' });
    record({ id, token, type: 'failed' });
    return { id, code: `${code}, after its own attempt` };
  }
}

subscribe(LOCK_LOST_CHANNEL, (loss) => {
  const { key, token } = loss as LockLoss;
  record({ id: `${key}`.slice(prefix.length, -'/.keep'.length), token: `${token}`, type: 'lost' });
});
process.once('disconnect', () => process.exit());
process.on('message', (id: string) => void handle(id).then((reply) => process.send?.(reply, () => undefined)));
