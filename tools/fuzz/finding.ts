/**
 * Defines a fuzzer finding (an exception, hang or memory failure, with the inputs that reproduce it), and saves and
 * loads findings as files.
 */
import { createHash } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { usage } from '../../src/errors.ts';

const STACK_LINES_SHOWN = 6;

export type FindingKind = 'exception' | 'hang' | 'memory';

export interface Finding {
  readonly target: string;
  readonly kind: FindingKind;
  readonly message: string;
  readonly stack: string;
  /** The seed of the run that found the failure. */
  readonly seed: number;
  /** All inputs since the target's last reset, in order. */
  readonly inputs: readonly Uint8Array[];
}

/** Returns a key for an error's message and location. Failures with the same key are reported once. */
export function signatureOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  const frames = (error.stack ?? '').split('\n').filter((line) => /^\s+at /.test(line) && !line.includes('node:'));
  const location = frames.find((line) => line.includes('/src/')) ?? frames[0] ?? '';
  return `${error.name} ${error.message.replace(/\d+/g, 'N').slice(0, 80)} ${location.trim().replace(/^.*\//, '')}`;
}

export function describeError(error: unknown): { message: string; stack: string } {
  if (!(error instanceof Error)) return { message: String(error), stack: '' };
  const code = 'code' in error ? ` ${String(error.code)}` : '';
  return { message: `${error.name}${code}: ${error.message}`, stack: error.stack ?? '' };
}

/** Writes a finding to a new file in `folder`, and returns the file's path. */
export function writeFinding(folder: string, finding: Finding): string {
  mkdirSync(folder, { recursive: true });
  const inputs = finding.inputs.map((input) => Buffer.from(input).toString('hex'));
  const name = createHash('sha256')
    .update(finding.target)
    .update(finding.message)
    .update(inputs.join(' '))
    .digest('hex');
  const file = join(folder, `${finding.target}-${name.slice(0, 12)}.json`);
  writeFileSync(file, `${JSON.stringify({ ...finding, inputs }, null, 2)}\n`);
  return file;
}

/** Reads a file that `writeFinding` has written. @throws KeyvalError KV_USAGE if the file is missing or malformed */
export function readFinding(file: string): Finding {
  try {
    const { target, kind, message, stack, seed, inputs } = JSON.parse(readFileSync(file, 'utf8'));
    return { target, kind, message, stack, seed, inputs: inputs.map((hex: string) => Buffer.from(hex, 'hex')) };
  } catch (error) {
    throw usage(`--reproduce ${file}: ${error instanceof Error ? error.message : String(error)}`);
  }
}

export function findingText(file: string, { target, kind, message, stack }: Finding): string {
  const frames = stack.split('\n').slice(1, STACK_LINES_SHOWN);
  return [`${target}: ${kind}: ${message}`, ...frames, `  again with: npm run fuzz -- --reproduce ${file}`].join('\n');
}
