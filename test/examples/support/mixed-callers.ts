/** Calls one rate limiter and one lock through the Node.js client, through the Python example and over HTTP. */
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import type { ExecutionContext } from 'ava';
import type { Client } from '../../../src/index.ts';
import { readText } from '../../helpers/manual.ts';
import { PythonRun } from './python-run.ts';

export const LOCK = '{shop}/orders';
export const COUNT = '{shop}/total';
export const BUDGET = 1_000_000;
const LIMITER = '{shop}/tokens';
const ID = 'ada';
/** The window outlasts the test. */
const WINDOW_MS = 3_600_000;
const LEASE_MS = 3000;
/** The pause between a holder's read and its write, in which a second holder would read the same count. */
const HOLD_MS = 20;

export interface Increment {
  readonly count: number;
  readonly token: string;
}

/** A call that rejects may have taken effect. */
export interface Caller {
  reserve(cost: number): Promise<{ allowed: boolean; remaining: number; receipt: string | null }>;
  settle(receipt: string, cost: number): Promise<unknown>;
  /** Takes the lock, reads the count, and writes the next one with a fence. */
  increment(): Promise<Increment>;
}

export function nodeCaller(kv: Client): Caller {
  const limiter = kv.rateLimiter(LIMITER, { limit: BUDGET, windowMs: WINDOW_MS });
  return {
    reserve: (cost) => limiter.reserve(ID, { cost }),
    settle: (receipt, cost) => limiter.settle(receipt, cost),
    increment: () =>
      kv.lock(LOCK, async (lock) => {
        const count = Number(await kv.get(COUNT)) + 1;
        await sleep(HOLD_MS);
        await kv.put(COUNT, `${count}`, { fence: lock });
        return { count, token: `${lock.token}` };
      }),
  };
}

/** Uses two processes, so that a wait for the lock does not delay the limiter's calls. */
export function pythonCaller(t: ExecutionContext, endpoints: readonly string[]): Caller {
  const [limiter, locker] = [startPython(t, endpoints), startPython(t, endpoints)];
  const limit = ['KV.LIMIT', LIMITER, ID, 'LIMIT', BUDGET, 'WINDOW', WINDOW_MS];
  return {
    async reserve(cost) {
      const reply = await limiter<[number, number, number, string | null]>(...limit, 'COST', cost, 'RESERVE');
      return { allowed: reply[0] === 1, remaining: reply[1], receipt: reply[3] };
    },
    settle: (receipt, cost) => limiter(...limit, 'COST', cost, 'SETTLE', receipt),
    increment: () => locker('increment', LOCK, COUNT, LEASE_MS, HOLD_MS),
  };
}

function startPython(t: ExecutionContext, endpoints: readonly string[]): <T>(...call: unknown[]) => Promise<T> {
  const urls = endpoints.map((address) => `redis://${address}/0`).join();
  const { child, ended } = new PythonRun(t, urls, readText('test/examples/support/mixed-caller.py'));
  const lines = createInterface(child.stdout as Readable)[Symbol.asyncIterator]();
  return async (...call) => {
    child.stdin?.write(`${JSON.stringify(call)}\n`);
    const { done, value } = await lines.next();
    if (done) throw new Error(`Python has ended: ${(await ended).stderr}`);
    const { result, error } = JSON.parse(value);
    if (error !== undefined) throw new Error(error);
    return result;
  };
}

/** Sends each request to the next node that accepts a connection, as a load balancer does. */
export function httpCaller(endpoints: readonly string[]): Caller {
  let turn = 0;
  const send = async (method: string, path: string, init: RequestInit = {}): Promise<Response> => {
    const first = turn++;
    for (let offset = 0; offset < endpoints.length; offset += 1) {
      const url = `http://${endpoints[(first + offset) % endpoints.length]}${path}`;
      const response = await fetch(url, { method, ...init }).catch((error) => {
        if (error.cause?.code !== 'ECONNREFUSED') throw error;
      });
      if (response?.ok) return response;
      if (response !== undefined) throw new Error(`${response.status} ${await response.text()}`);
    }
    throw new Error('no node accepts a connection');
  };
  const limit = async <T>(query: string): Promise<T> => {
    const path = `/limits/${LIMITER}?id=${ID}&limit=${BUDGET}&windowMs=${WINDOW_MS}&${query}`;
    return (await (await send('POST', path)).json()) as T;
  };
  return {
    reserve: (cost) => limit(`action=reserve&cost=${cost}`),
    settle: (receipt, cost) => limit(`action=settle&cost=${cost}&receipt=${encodeURIComponent(receipt)}`),
    async increment() {
      const grant = await send('POST', `/lock/${LOCK}?wait=10s&lease=${LEASE_MS}`);
      const { token, session } = (await grant.json()) as { token: string; session: string };
      try {
        const count = Number(await (await send('GET', `/kv/${COUNT}`)).text()) + 1;
        await sleep(HOLD_MS);
        const headers = { 'Fencing-Key': LOCK, 'Fencing-Token': token };
        await send('PUT', `/kv/${COUNT}`, { headers, body: `${count}` });
        return { count, token };
      } finally {
        // If the release fails, the lock expires with its lease.
        await send('DELETE', `/lock/${LOCK}`, { headers: { 'Lock-Session': session } }).catch(() => undefined);
      }
    },
  };
}
