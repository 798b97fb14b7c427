/** Follows the procedures of docs/operations/ as the operator of a cluster that was set up as production.md says. */
import { execFile } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/index.ts';
import { until } from '../../../tools/until.ts';
import { connect } from '../../helpers/connect.ts';
import { codeBlocks } from '../../helpers/manual.ts';

export interface Production {
  /** The options of a shell in the directory that holds the credentials. */
  readonly shell: { readonly cwd: string; readonly env: NodeJS.ProcessEnv };
  readonly port: number;
}

const blocks = codeBlocks('docs/operations/backup.md').map(({ code }) => code);
const [login = '', deleted = '', listing = '', flushed = '', overwritten = ''] = blocks.slice(
  blocks.findIndex((code) => code.startsWith('export KEYVAL_')),
);

/** Gives each command a long timeout, because a TLS login can outlast the default on a busy machine. */
const PATIENT = 'keyval() { action=$1; shift; command keyval "$action" --timeout 60s "$@"; }\n';

/** Returns a function that runs each line as the operator, checks its exit code (0 by default) and returns the outputs. */
function operator(t: ExecutionContext, { shell, port }: Production) {
  return async (script: string, exitCodes: readonly number[] = []): Promise<string[]> => {
    const outputs: string[] = [];
    for (const [index, line] of script.trim().split('\n').entries()) {
      const command = (PATIENT + login + line).replaceAll(/10\.0\.0\.(\d)/g, `127.0.0.$1:${port}`);
      const [code, output] = await new Promise<[unknown, string]>((resolve) => {
        execFile('sh', ['-c', command], { ...shell, timeout: 120_000 }, (error, stdout, stderr) =>
          resolve([error === null ? 0 : error.code, stdout + stderr]),
        );
      });
      t.is(code, exitCodes[index] ?? 0, `${line}\n${output}`);
      outputs.push(output);
    }
    return outputs;
  };
}

function connectShop({ shell: { cwd }, port }: Production): Promise<Client> {
  const password = readFileSync(join(cwd, 'shop.password'), 'utf8').trim();
  return connect(`keyvals://127.0.0.1:${port}`, { user: 'shop', password, tls: { caFile: join(cwd, 'certs/ca.pem') } });
}

/** Makes and undoes the mistakes of backup.md, while another application makes fenced writes in the same partition. */
export async function undoMistakes(t: ExecutionContext, production: Production): Promise<void> {
  const run = operator(t, production);
  const redisCli = `REDISCLI_AUTH=$(cat ops.password) redis-cli --tls --cacert certs/ca.pem -h 127.0.0.1 -p ${production.port} --user ops -n 1`;
  const redis = async (command: string): Promise<string> => (await run(`${redisCli} ${command}`)).join().trim();
  await using client = await connectShop(production);
  const shop = client.namespace('{shop}/');
  for (const key of ['orders/17', 'prices/tea', 'prices/milk', 'revoked']) await shop.put(key, 'saved');
  await redis('hset session user ada');
  await redis('expire session 3600');

  const followPage = async (): Promise<void> => {
    await run('keyval backup monday.kvb');
    await shop.delete('revoked');

    await run("keyval del --prefix '{shop}/orders/'");
    const [counted = '', compared] = await run(deleted, [0, 4, 0]);
    t.regex(counted, /--prefix matches 1 key\n$/);
    t.is(compared, listing);

    t.is(await redis('flushdb'), 'OK');
    await run(flushed, [4, 0]);
    t.is(await redis('hget session user'), 'ada');
    t.true(Number(await redis('ttl session')) > 0);

    await shop.put('prices/tea', 'wrong');
    await shop.put('prices/milk', 'newer');
    t.regex((await run(overwritten, [4, 0, 0, 4])).join(''), /^different\t\{shop\}\/prices\/tea$/m);
  };
  await shop.lock('billing', async (lock) => {
    let isDone = false;
    const keepWriting = async (): Promise<void> => {
      for (let count = 1n; !isDone; count += 1n) {
        t.is(await shop.incr('invoices'), count);
        await shop.put('billing/last', `${count}`, { fence: lock });
        await sleep(50);
      }
    };
    await Promise.all([keepWriting(), followPage().finally(() => (isDone = true))]);
    t.false(lock.signal.aborted);
  });
  const values = await shop.getMany(['orders/17', 'prices/tea', 'prices/milk', 'revoked']);
  t.deepEqual(values, ['saved', 'saved', 'newer', null]);
}

/** Controls a schedule, breaks a lock, changes settings, and finally removes a node. */
export async function administer(t: ExecutionContext, production: Production): Promise<void> {
  const run = operator(t, production);
  await using shop = await connectShop(production);
  const stop = new AbortController();
  const schedule = shop.schedule('{shop}/report', { everyMs: 1000, signal: stop.signal }, () => stop.abort());
  await t.throwsAsync(schedule, { code: 'KV_ABORTED' });
  for (const action of ['history', 'pause', 'resume', 'run', 'remove'])
    await run(`keyval schedules --${action} '{shop}/report'`);

  const broken = shop.lock('{shop}/stuck', async ({ signal }) => {
    await run("keyval locks show '{shop}/stuck'\nkeyval locks break '{shop}/stuck' --yes");
    await until(() => signal.aborted);
  });
  await t.throwsAsync(broken, { code: 'KV_LOCK_LOST' });

  await run(`
    keyval lock '{shop}/stuck' -- true
    keyval connections
    keyval check
    keyval cluster settings eviction=lru
    keyval cluster load
    keyval cluster transfer --all-from 10.0.0.3
    keyval cluster remove 10.0.0.3`);
}
