/**
 * Reads and writes the fuzzer's corpus. The working corpus is a directory with one file per input. The corpus committed
 * to git has one hex-encoded input per line.
 */
import { createHash } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** Reads the `.bin` files in `folder`. Returns no inputs if the folder cannot be read. */
export function readCorpus(folder: string): Uint8Array[] {
  let names: string[];
  try {
    names = readdirSync(folder).sort();
  } catch {
    return [];
  }
  return names.filter((name) => name.endsWith('.bin')).map((name) => new Uint8Array(readFileSync(join(folder, name))));
}

export function saveInput(folder: string, input: Uint8Array): void {
  mkdirSync(folder, { recursive: true });
  const name = createHash('sha256').update(input).digest('hex').slice(0, 16);
  writeFileSync(join(folder, `${name}.bin`), input);
}

/** Reads a file with one hex-encoded input per line. Returns no inputs if the file cannot be read. */
export function readHexLines(file: string): Uint8Array[] {
  let text: string;
  try {
    text = readFileSync(file, 'utf8');
  } catch {
    return [];
  }
  return text
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => new Uint8Array(Buffer.from(line, 'hex')));
}

export function writeHexLines(file: string, inputs: readonly Uint8Array[]): void {
  writeFileSync(file, inputs.map((input) => `${Buffer.from(input).toString('hex')}\n`).join(''));
}
