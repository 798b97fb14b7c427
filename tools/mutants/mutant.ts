/**
 * Parses and applies mutants, which are small source patches that each break one design rule. They are listed in
 * patches/ in this format:
 *
 *     ## R5: committed as soon as the first backup holds it
 *     simulate 60
 *     src/replication/primary.ts
 *     - if (held < commit) commit = held;
 *     + if (backup === 0 && held < commit) commit = held;
 *
 * The second line names what must detect the mutant: a test file, or a simulation and the maximum number of seeds. The
 * simulations are plain clusters (`simulate`), the default mix of `npm run simulate` without (`campaign`) or with
 * (`coordination`) transactions, watches and ephemeral keys, and the Raft core alone (`raft`). The `-` lines must occur
 * exactly once in the file, ignoring formatting, and the `+` lines replace them. More changes may follow, each with its file name.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { KeyvalError } from '../../src/errors.ts';

export const ROOT: string = fileURLToPath(new URL('../..', import.meta.url));
const FOLDER = join(ROOT, 'tools/mutants/patches');

interface Edit {
  /** Below the root of the checkout. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

export interface Mutant {
  readonly rule: string;
  readonly breaks: string;
  /** `simulate`, `campaign`, `coordination`, `raft`, or the path of a test file. */
  readonly how: string;
  /** Must be noticed within so many seeds. */
  readonly seedsMax: number;
  readonly edits: readonly Edit[];
}

/** @throws KeyvalError KV_USAGE when one of the files does not have its layout */
export function readMutants(): Mutant[] {
  return readdirSync(FOLDER).flatMap((file) => parseMutants(readFileSync(join(FOLDER, file), 'utf8')));
}

/** @throws KeyvalError KV_USAGE naming the mutant that does not have its layout */
export function parseMutants(text: string): Mutant[] {
  return text.split(/^## /m).slice(1).map(parseMutant);
}

const LAYOUT =
  /^(?<rule>.+?): (?<breaks>.+)\n(?<how>\S+)(?: (?<seeds>[1-9]\d*))?\n(?<edits>(?:[^-+\s].*\n(?:- .*\n)+(?:\+ .*\n)*)+)\n*$/;
const EDIT = /^([^-+\s].*)\n((?:- .*\n)+)((?:\+ .*\n)*)/gm;

function parseMutant(text: string): Mutant {
  const { rule = '', breaks = '', how = '', seeds = '1', edits = '' } = LAYOUT.exec(text)?.groups ?? {};
  if (edits === '') throw unusable(text.split('\n')[0] as string, 'it does not have the layout of a mutant');
  const lines = (marked: string): string => marked.replaceAll(/^. /gm, '').trimEnd();
  const found = [...edits.matchAll(EDIT)].map(([, file = '', find = '', replace = '']) => {
    return { file, find: lines(find), replace: lines(replace) };
  });
  return { rule, breaks, how, seedsMax: Number(seeds), edits: found };
}

/**
 * The files that a mutant changes, changed.
 * @param read the text of a file of the checkout; null: there is no such file
 * @throws KeyvalError KV_USAGE when it no longer fits
 */
export function changed({ breaks, edits }: Mutant, read: (file: string) => string | null): Map<string, string> {
  const files = new Map<string, string>();
  for (const { file, find, replace } of edits) {
    const text = files.get(file) ?? read(file);
    if (text === null) throw unusable(breaks, `it no longer fits: there is no ${file}; adapt it`);
    const places = [...text.matchAll(anyLayoutOf(find))].length;
    if (places !== 1) throw unusable(breaks, `it no longer fits: ${file} has its text ${places} times instead of once`);
    files.set(
      file,
      text.replace(anyLayoutOf(find), () => replace),
    );
  }
  return files;
}

/** The same code, however a formatter breaks its lines. */
function anyLayoutOf(code: string): RegExp {
  const tokens = (code.match(/\w+|[^\w\s]/g) ?? []).map((token) => {
    if (/\w/.test(token)) return token;
    return /[)\]}]/.test(token) ? `,?\\s*\\${token}` : `\\${token}`;
  });
  return new RegExp(tokens.join('\\s*'), 'g');
}

/** Why mutants no longer fit the source of this checkout. */
export function unfit(mutants: readonly Mutant[]): string[] {
  return mutants.flatMap((mutant) => {
    try {
      changed(mutant, readSource);
    } catch (error) {
      return [(error as Error).message];
    }
    const isThere =
      ['simulate', 'campaign', 'coordination', 'raft'].includes(mutant.how) || existsSync(join(ROOT, mutant.how));
    return isThere ? [] : [`the mutant '${mutant.breaks}': there is no ${mutant.how}`];
  });
}

export function readSource(file: string): string | null {
  return existsSync(join(ROOT, file)) ? readFileSync(join(ROOT, file), 'utf8') : null;
}

function unusable(breaks: string, why: string): KeyvalError {
  return new KeyvalError('KV_USAGE', `the mutant '${breaks}': ${why}`);
}
