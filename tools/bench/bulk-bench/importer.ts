/**
 * The child process of the bulk benchmark that imports rows as fast as the cluster accepts them, with several chunks in
 * flight.
 */

import { connect } from '../../../src/index.ts';
import { answerQuestions } from '../../child.ts';
import { forEachItem } from '../../load.ts';

export interface ImportQuestion {
  readonly endpoints: readonly string[];
  readonly rows: number;
}

export interface ImportAnswer {
  readonly failed: number;
  readonly perSecond: number;
}

const CHUNK_ROWS = 5000;
const IN_FLIGHT = 6;
const VALUE = 'v'.repeat(64);
const LOAD_TIMEOUT_MS = 120_000;

answerQuestions(async ({ endpoints, rows }: ImportQuestion): Promise<ImportAnswer> => {
  await using client = await connect(endpoints);
  // The ping waits until the client is connected to all nodes, so that connecting is not timed.
  await client.ping();
  const chunks = Array.from({ length: Math.ceil(rows / CHUNK_ROWS) }, (_, at) => chunkFrom(at * CHUNK_ROWS, rows));
  let failed = 0;
  const began = performance.now();
  await forEachItem(chunks, IN_FLIGHT, async (chunk) => {
    const result = await client.load(chunk, { timeoutMs: LOAD_TIMEOUT_MS });
    failed += result.failed;
  });
  return { failed, perSecond: (rows / (performance.now() - began)) * 1000 };
});

function chunkFrom(first: number, rows: number): Uint8Array {
  const length = Math.min(CHUNK_ROWS, rows - first);
  const lines = Array.from(
    { length },
    (_, at) => `{"key":"import:${`${first + at}`.padStart(9, '0')}","value":"${VALUE}"}\n`,
  );
  return Buffer.from(lines.join(''));
}
