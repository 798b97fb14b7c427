/**
 * Parses and applies mutants, which are small source patches that each break one design rule. They prove that the
 * checks of the simulations can fail, and are listed in patches/ in this format:
 *
 *     ## R5: committed as soon as the first backup holds it
 *     simulate 60
 *     src/replication/primary.ts
 *     - if (held < commit) commit = held;
 *     + if (backup === 0 && held < commit) commit = held;
 *
 * The second line names the simulation that must detect the mutant, and the maximum number of seeds. The simulations
 * are plain clusters (`simulate`), the default mix of `npm run simulate` without (`campaign`) or with (`coordination`)
 * transactions, watches and ephemeral keys, lasting faults (`sick`), sick applications (`apps`), seeds that draw their
 * entire configuration without (`worlds`) or with quotas and histories (`policies`) or waves (`waves`), and the Raft
 * core alone (`raft`).
 * The `-` lines must occur exactly once in the file, ignoring formatting, and the `+` lines replace them. More changes
 * may follow, each with its file name.
 */
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import { KeyvalError } from '../../src/errors.ts';

export const ROOT: string = fileURLToPath(new URL('../..', import.meta.url));
const FOLDER = join(ROOT, 'tools/mutants/patches');

export const SIMULATIONS = [
  'simulate',
  'campaign',
  'coordination',
  'sick',
  'apps',
  'worlds',
  'policies',
  'waves',
  'raft',
] as const;
export type Simulation = (typeof SIMULATIONS)[number];

interface Edit {
  /** The path relative to the root of the checkout. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

export interface Mutant {
  readonly rule: string;
  readonly breaks: string;
  /** The simulation that must detect the mutant. */
  readonly detector: Simulation;
  /** The simulation must detect the mutant within this many seeds. */
  readonly seedsMax: number;
  readonly edits: readonly Edit[];
}

/** Reads all patch files. @throws KeyvalError KV_USAGE if a mutant is malformed */
export function readMutants(): Mutant[] {
  return readdirSync(FOLDER).flatMap((file) => parseMutants(readFileSync(join(FOLDER, file), 'utf8')));
}

/** Parses one patch file. @throws KeyvalError KV_USAGE if a mutant is malformed */
export function parseMutants(text: string): Mutant[] {
  return text.split(/^## /m).slice(1).map(parseMutant);
}

const FORMAT =
  /^(?<rule>.+?): (?<breaks>.+)\n(?<simulation>\S+) (?<seeds>[1-9]\d*)\n(?<edits>(?:[^-+\s].*\n(?:- .*\n)+(?:\+ .*\n)*)+)\n*$/;
const EDIT = /^([^-+\s].*)\n((?:- .*\n)+)((?:\+ .*\n)*)/gm;
const RELATIVE_IMPORT = /\b(?:from|import)[\s(]*['"](\.\.?\/[^'"]+)['"]/g;

function parseMutant(text: string): Mutant {
  const { rule = '', breaks = '', simulation, seeds, edits = '' } = FORMAT.exec(text)?.groups ?? {};
  const detector = SIMULATIONS.find((name) => name === simulation);
  if (detector === undefined)
    throw invalidMutant(text.split('\n')[0] as string, 'it is malformed; tools/mutants/mutant.ts describes the format');
  const lines = (marked: string): string => marked.replaceAll(/^. /gm, '').trimEnd();
  const found = [...edits.matchAll(EDIT)].map(([, file = '', find = '', replace = '']) => {
    return { file, find: lines(find), replace: lines(replace) };
  });
  return { rule, breaks, detector, seedsMax: Number(seeds), edits: found };
}

/**
 * Returns the patched text of each file that the mutant changes.
 * @param read returns the text of a file in the checkout, or null if the file does not exist
 * @throws KeyvalError KV_USAGE if the patch no longer applies or imports a file that does not exist
 */
export function changed({ breaks, edits }: Mutant, read: (file: string) => string | null): Map<string, string> {
  const files = new Map<string, string>();
  for (const { file, find, replace } of edits) {
    const text = files.get(file) ?? read(file);
    if (text === null) throw invalidMutant(breaks, `${file} does not exist; update the patch`);
    const matches = [...text.matchAll(patternFor(find))].length;
    if (matches !== 1)
      throw invalidMutant(breaks, `${file} contains its - lines ${matches} times instead of once; update the patch`);
    for (const [, specifier = ''] of replace.matchAll(RELATIVE_IMPORT)) {
      const imported = posix.join(posix.dirname(file), specifier);
      if (read(imported) === null)
        throw invalidMutant(breaks, `its + lines import ${imported}, which does not exist; update the patch`);
    }
    files.set(
      file,
      text.replace(patternFor(find), () => replace),
    );
  }
  return files;
}

/** Returns a pattern that matches `code` regardless of whitespace and trailing commas. */
function patternFor(code: string): RegExp {
  const tokens = (code.match(/\w+|[^\w\s]/g) ?? []).map((token) => {
    if (/\w/.test(token)) return token;
    return /[)\]}]/.test(token) ? `,?\\s*\\${token}` : `\\${token}`;
  });
  return new RegExp(tokens.join('\\s*'), 'g');
}

/** Returns one message for each mutant whose patch no longer applies. */
export function unfit(mutants: readonly Mutant[]): string[] {
  return mutants.flatMap((mutant) => {
    try {
      changed(mutant, readSource);
      return [];
    } catch (error) {
      return [(error as Error).message];
    }
  });
}

export function readSource(file: string): string | null {
  return existsSync(join(ROOT, file)) ? readFileSync(join(ROOT, file), 'utf8') : null;
}

function invalidMutant(breaks: string, why: string): KeyvalError {
  return new KeyvalError('KV_USAGE', `the mutant '${breaks}': ${why}`);
}
