/**
 * Runs the guide's examples with an irreversible step on a node that rejects writes, because its memory is full or its
 * store is down. lock-tasks.slow.test.ts runs them with crashes and busy locks.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import type { Client, KeyvalError, NodeOptions } from '../../src/index.ts';
import { PostgresServer } from '../../tools/postgres.ts';
import { until } from '../../tools/until.ts';
import { needs } from '../helpers/needs.ts';
import { readyNode } from '../helpers/node.ts';
import { folderFor } from '../helpers/notes.ts';
import { load, startBilling } from './support/guide-functions.ts';

/** This is longer than a request's timeout, so the client's own retries do not cover it. */
const OUTAGE_MS = 7000;
const RETRY_MS = 500;
const WAIT = { timeoutMs: 60_000 } as const;

type Step = () => Promise<void>;

interface Example {
  readonly name: string;
  /** The start of the name of the example's key. */
  readonly key: string;
  /** The key's value before the example runs. */
  readonly initial?: string;
  /** Matches the key's value once the step is recorded. */
  readonly done: RegExp;
  /** Runs the example with `step` as its irreversible step, and repeats it after failures until `kv` is closed. */
  run(kv: Client, step: Step): Promise<unknown>;
}

/** Calls `request` until it succeeds or the client is closed, as the sender of a webhook does. */
async function repeat(request: () => Promise<unknown>): Promise<unknown> {
  for (;;) {
    try {
      return await request();
    } catch (error) {
      if ((error as KeyvalError).code === 'KV_CLOSED') throw error;
      await sleep(RETRY_MS);
    }
  }
}

/** The new tokens are much longer than the initial ones. */
const NEW_TOKENS = { access: 'a'.repeat(2000), refresh: 'r2', expiresAt: Number.MAX_SAFE_INTEGER };

const EXAMPLES: readonly Example[] = [
  {
    name: 'webhook',
    key: 'webhooks/evt_1/.keep',
    done: /^done$/,
    run: (kv, shipOrder) => repeat(() => load('idempotency.md', 'handleWebhook', kv, { shipOrder })({ id: 'evt_1' })),
  },
  {
    name: 'token',
    key: 'oauth/ada',
    initial: JSON.stringify({ access: 'a1', refresh: 'r1', expiresAt: 0 }),
    done: /"r2"/,
    run(kv, step) {
      const requestTokens = (): Promise<object> => step().then(() => NEW_TOKENS);
      return repeat(() => load('locks.md', 'getAccessToken', kv, { requestTokens })('ada'));
    },
  },
  {
    name: 'billing',
    key: '{shop}/billed/',
    done: /^done$/,
    run(kv, billCustomers) {
      const due = new Date(Date.now() + 3000);
      const cron = `${due.getUTCSeconds()} ${due.getUTCMinutes()} ${due.getUTCHours()} * * *`;
      const options = { cron, timeZone: 'UTC', retryDelaysMs: [RETRY_MS], attempts: 100 };
      return startBilling(kv, { billCustomers, console: { error: () => undefined } }, options);
    },
  },
];

interface Outage {
  readonly options: NodeOptions;
  start(kv: Client): Promise<unknown>;
  end(kv: Client): Promise<unknown>;
}

/** Writes large and then small values until the node rejects them. */
async function fill(kv: Client): Promise<void> {
  let count = 0;
  for (const bytes of [10_000, 1]) {
    try {
      for (;;) await kv.put(`filler/${count++}`, 'x'.repeat(bytes));
    } catch (error) {
      if ((error as KeyvalError).code !== 'KV_OUT_OF_MEMORY') throw error;
    }
  }
}

async function prepareFullMemory(): Promise<Outage> {
  return { options: { maxMemoryBytes: 16 * 2 ** 20 }, start: fill, end: (kv) => kv.deletePrefix('filler/') };
}

async function prepareStoreOutage(t: ExecutionContext): Promise<Outage> {
  const postgres = await PostgresServer.create({ syncs: false });
  t.teardown(() => postgres.close());
  return {
    options: { data: folderFor(t), store: postgres.url(), storeMode: 'through' },
    start: () => postgres.stop('crash'),
    end: () => postgres.start(),
  };
}

for (const [condition, prepare, { serial }] of [
  ['the memory fills', prepareFullMemory, needs()],
  ['the store fails', prepareStoreOutage, needs('postgres')],
] as const) {
  for (const { name, key, initial, done, run } of EXAMPLES) {
    for (const moment of ['before', 'during'] as const) {
      serial(`the ${name} example takes its step once if ${condition} ${moment} that step`, async (t) => {
        const outage = await prepare(t);
        const node = await readyNode(t, { partitions: 1, ...outage.options });
        const [kv, other] = [await node.client({ renewal: 'main' }), await node.client({ renewal: 'main' })];
        t.teardown(() => Promise.all([kv.close(), other.close()]).then(() => undefined));
        kv.on('warning', () => undefined);
        if (initial !== undefined) await other.put(key, initial);

        let steps = 0;
        const started = Promise.withResolvers<unknown>();
        if (moment === 'before') started.resolve(await outage.start(other));
        const step = async (): Promise<void> => {
          steps += 1;
          if (moment === 'during' && steps === 1) started.resolve(await outage.start(other));
        };
        const running = run(kv, step).catch((error) => error);
        await started.promise;
        await sleep(OUTAGE_MS);
        t.is(steps, moment === 'before' ? 0 : 1);

        await outage.end(other);
        const read = (): Promise<unknown[]> => Array.fromAsync(other.text.scan({ prefix: key }), ({ value }) => value);
        await until(async () => done.test(`${await read().catch(() => '')}`), WAIT);
        await kv.drain();
        await running;
        t.is(steps, 1);
      });
    }
  }
}
