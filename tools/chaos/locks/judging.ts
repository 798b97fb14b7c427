/**
 * Verifies the chaos lock scenario after the run. Merges the operation logs (journals) of all client processes into one
 * history and checks it. Also reads the final values of the keys that the locks protect, and runs the additional mutual
 * exclusion checks in witness.ts.
 */
import { appendFileSync, readFileSync, writeFileSync } from 'node:fs';
import type { Client } from '../../../src/index.ts';
import { linesOfFile } from '../../../src/testing/checkers/history/history-file.ts';
import { readHistory } from '../../../src/testing/checkers/history/history-reader.ts';
import type { Operation } from '../../../src/testing/checkers/index.ts';
import { freshToken } from '../client.ts';
import { type Judgement, judgeHistories } from '../judging.ts';
import { retryUntil } from '../retry.ts';
import { lengthMs } from './figures.ts';
import { type Grants, grantsIn } from './grants.ts';
import type { Harmed } from './harms.ts';
import { hotKey, sumIn } from './hot-keys.ts';
import type { JournalNote } from './journal.ts';
import { letThrough, miscounted, type Sections, sectionsIn, tokensBack } from './witness.ts';

const READ_MS_MAX = 60_000;
const READ_AGAIN_MS = 100;

/**
 * The final state after the run: the value of each counter, and a newly acquired fencing token for each lock. An entry
 * is null if its request failed.
 */
export interface Last {
  readonly sums: ReadonlyMap<string, number | null>;
  readonly tokens: ReadonlyMap<number, bigint | null>;
}

export interface JudgedLocks {
  readonly operations: readonly Operation[];
  readonly grants: Grants;
  readonly notes: readonly JournalNote[];
  readonly judgement: Judgement;
  readonly sections: readonly Sections[];
  /** Messages about accepted stale fencing tokens, lost counter updates, and tokens that did not increase. */
  readonly letThrough: readonly string[];
  readonly miscounted: readonly string[];
  readonly tokensBack: readonly string[];
}

export async function readLast(client: Client, hotKeys: number): Promise<Last> {
  const untilMs = performance.now() + READ_MS_MAX;
  const sums = new Map<string, number | null>();
  const tokens = new Map<number, bigint | null>();
  for (let tag = 0; tag < hotKeys; tag += 1) {
    for (const key of [hotKey('lock', tag), hotKey('count', tag)]) {
      sums.set(key, await retryUntil(async () => sumIn(await client.get(key)), untilMs, READ_AGAIN_MS));
    }
    const take = (): Promise<bigint> => freshToken(client, hotKey('lock', tag), { waitMs: READ_MS_MAX });
    tokens.set(tag, await retryUntil(take, untilMs, READ_AGAIN_MS));
  }
  return { sums, tokens };
}

/**
 * Merges the operation logs (journals) of the client processes into one history in `file`, and runs all checks on it.
 */
export async function judgeLocks(
  journals: readonly string[],
  last: Last,
  file: string,
  harmed: readonly Harmed[] = [],
): Promise<JudgedLocks> {
  mergeJournals(journals, file, harmed);
  const { operations } = readHistory(linesOfFile(file), file);
  const grants = grantsIn(operations);
  const sections = sectionsIn(operations);
  const [judgement] = (await judgeHistories([file])) as [Judgement];
  return {
    operations,
    grants,
    sections,
    judgement,
    notes: notesIn(linesOfFile(file)),
    letThrough: letThrough(operations, grants),
    miscounted: miscounted(sections, last.sums),
    tokensBack: tokensBack(grants, last.tokens),
  };
}

/** Returns a message for every violation. */
export function lockFailures(judged: Omit<JudgedLocks, 'operations' | 'grants' | 'sections'>): string[] {
  const bugs = judged.notes.filter(({ what }) => what === 'bug');
  return [
    ...judged.judgement.violations,
    ...judged.letThrough,
    ...judged.miscounted,
    ...judged.tokensBack,
    ...bugs.map(({ p, code, message }) => `${p}: ${code} ${message}`),
  ];
}

/**
 * Merges the operation logs (journals) of the client processes into `file`. It adds a note for each injected fault, to
 * help a person who reads the history.
 */
export function mergeJournals(journals: readonly string[], file: string, harmed: readonly Harmed[] = []): void {
  writeFileSync(file, '{"t":"meta","fmt":"kvh/1"}\n');
  for (const journal of journals) {
    const text = readFileSync(journal);
    // A killed process may leave a partial last line. Dropping it is safe, because the process had not yet acted on it.
    appendFileSync(file, text.subarray(0, text.lastIndexOf('\n') + 1));
  }
  for (const harm of harmed) {
    const message = `for ${Math.round(lengthMs(harm))} ms`;
    const note: JournalNote = { t: 'note', what: 'harm', p: harm.name, ts: harm.fromNs, code: harm.kind, message };
    appendFileSync(file, `${JSON.stringify(note)}\n`);
  }
}

export function notesIn(lines: Iterable<string>): JournalNote[] {
  return [...lines].filter((line) => line.startsWith('{"t":"note"')).map((line) => JSON.parse(line) as JournalNote);
}
