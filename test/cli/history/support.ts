/** Starts a node on which the prefix `config/` has a history, for the tests of `keyval history` and `keyval rollback`. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import { type Client, connect, type NodeOptions } from '../../../src/index.ts';
import { readyNode } from '../../helpers/node.ts';
import { type Ended, keyval, type RunOptions } from '../../helpers/processes.ts';

export interface Fixture {
  readonly kv: Client;
  /** Runs `keyval` with the words of `line`. */
  run(line: string, options?: RunOptions): Promise<Ended>;
}

export async function nodeWithHistory(t: ExecutionContext, options: NodeOptions = {}): Promise<Fixture> {
  t.timeout(120_000);
  const { address } = await readyNode(t, { partitions: 4, ...options });
  const { secret } = options;
  const kv = await connect(address, { timeoutMs: 30_000, ...(typeof secret === 'string' && { secret }) });
  t.teardown(() => kv.close());
  await kv.admin().setPolicy('config/', { history: 5 });
  return { kv, run: (line, runOptions) => keyval(t, address, line.split(' '), runOptions) };
}

/** Returns a time that is after all earlier writes and before all later ones. */
export async function markTime(): Promise<string> {
  await sleep(5);
  const time = new Date().toISOString().replace('.000Z', 'Z');
  await sleep(5);
  return time;
}

export async function contentOf(kv: Client, prefix = 'config/'): Promise<Record<string, string | null>> {
  return Object.fromEntries(await Array.fromAsync(kv.text.range({ prefix }), ({ key, value }) => [key, value]));
}

export async function versionsOf(kv: Client, key: string): Promise<(string | null)[]> {
  return Array.fromAsync(kv.history(key), ({ value }) => value);
}

export function ok(stdout: string, stderr = ''): Ended {
  return { code: 0, signal: null, stdout, stderr };
}
