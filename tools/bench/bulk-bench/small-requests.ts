/**
 * The child process of the bulk benchmark that measures the latency of small requests. It alternates gets and puts at a
 * low, fixed rate, without waiting for earlier replies.
 */
import { connect } from '../../../src/index.ts';
import { answerQuestions } from '../../child.ts';
import { percentile } from '../../figures.ts';

/**
 * An IPC request from the parent process. `{ endpoints }` starts sending gets and puts to those nodes. `'times'`
 * returns their latency statistics since the previous IPC request.
 */
export type SmallQuestion = { readonly endpoints: readonly string[] } | 'times';

/** The number of failed requests, and the latencies in milliseconds. */
export interface SmallAnswer {
  readonly failed: number;
  readonly p50: number;
  readonly p99: number;
  readonly max: number;
}

const PER_SECOND = 500;
const KEYS = 1000;
const VALUE = 'a small value of 64 bytes'.padEnd(64, '.');

let times: number[] = [];
let failed = 0;

answerQuestions(async (question: SmallQuestion): Promise<SmallAnswer> => {
  if (question !== 'times') await begin(question.endpoints);
  const answer = { failed, p50: percentile(times, 50), p99: percentile(times, 99), max: percentile(times, 100) };
  times = [];
  failed = 0;
  return answer;
});

async function begin(endpoints: readonly string[]): Promise<void> {
  const client = await connect(endpoints, { timeoutMs: 30_000 });
  for (let key = 0; key < KEYS; key += 1) await client.put(`small-${key}`, VALUE);
  const beganMs = performance.now();
  let count = 0;
  const request = async (number: number): Promise<void> => {
    const key = `small-${(number * 7919) % KEYS}`;
    const askedMs = performance.now();
    try {
      if (number % 2 === 0) await client.put(key, VALUE);
      else if ((await client.get(key)) !== VALUE) failed += 1;
    } catch {
      failed += 1;
    }
    times.push(performance.now() - askedMs);
  };
  setInterval(() => {
    for (; beganMs + (count / PER_SECOND) * 1000 <= performance.now(); count += 1) void request(count);
  }, 1);
}
