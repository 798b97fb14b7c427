/**
 * Runs the linearizability checker on recorded histories. To limit memory usage, they are checked one at a time, each
 * in its own process.
 */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

const judge: string = fileURLToPath(new URL('../judge.ts', import.meta.url));
const MEMORY_MIB = 4096;
const JUDGE_MS_MAX = 600_000;
const OUTPUT_BYTES_MAX: number = 64 * 1024 * 1024;

export interface Judgement {
  readonly history: string;
  readonly verdict: 'linearizable' | 'violation' | 'undecided';
  /** One message for each key whose history is not linearizable, and one if the checker could not reach a verdict. */
  readonly violations: readonly string[];
}

/** Checks each history file. @throws Error if the checker itself fails */
export function judgeHistories(histories: readonly string[]): Promise<Judgement[]> {
  return Array.fromAsync(histories, judgeOne);
}

interface JudgeOutput {
  readonly verdict: Judgement['verdict'];
  readonly violations: readonly { readonly family: string; readonly key: string; readonly rule: string }[];
}

async function judgeOne(history: string): Promise<Judgement> {
  const args = [`--max-old-space-size=${MEMORY_MIB}`, judge, '--json', history];
  const limits = { maxBuffer: OUTPUT_BYTES_MAX, timeout: JUDGE_MS_MAX };
  // The checker also exits with a non-zero code for a violation, but then it prints its verdict.
  const { stdout, stderr, message } = await promisify(execFile)(process.execPath, args, limits).catch((error) => error);
  if (!stdout?.startsWith('{')) throw new Error(`the judge cannot judge ${history}: ${stderr || message}`);
  const { verdict, violations } = JSON.parse(stdout) as JudgeOutput;
  const broken = violations.map(({ family, key, rule }) => `${history}: ${family} ${key}: ${rule}`);
  return { history, verdict, violations: verdict === 'undecided' ? [`${history}: undecided`, ...broken] : broken };
}
