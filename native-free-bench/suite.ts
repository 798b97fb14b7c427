/**
 * Runs the test suite, or selected files, with native add-ons disabled. NODE_OPTIONS passes `--no-addons` to ava, its
 * worker threads and every process that a test starts. It also preloads witness.ts, which records the loaded add-ons on
 * exit.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

/**
 * The environment variable that names the directory for the add-on reports. It must not be one of the variables that
 * tests remove from the environment.
 */
export const WITNESS_FOLDER = 'NATIVE_FREE_WITNESSES';

/** The report that a process or thread writes on exit about the native add-ons that it loaded. */
export interface Testimony {
  readonly process: number;
  /** The thread ID, which is 0 for the main thread. */
  readonly thread: number;
  readonly addonsRefused: boolean;
  /** The paths of the loaded native add-ons (`.node` files). */
  readonly addons: readonly string[];
}

const root = fileURLToPath(new URL('..', import.meta.url));
const ava = join(root, 'node_modules', 'ava', 'entrypoints', 'cli.js');
const witness = new URL('./witness.ts', import.meta.url).href;

export interface SuiteOutcome {
  /** The exit code of ava. */
  readonly exitCode: number;
  readonly testimonies: readonly Testimony[];
}

/**
 * Runs the given test files, or all tests if there are none, with add-ons disabled. Returns ava's exit code and the
 * add-on reports. `output` determines whether ava's output is shown.
 */
export async function runSuite(files: readonly string[], output: 'inherit' | 'ignore'): Promise<SuiteOutcome> {
  const folder = mkdtempSync(join(tmpdir(), 'keyval-native-free-'));
  try {
    const env = { ...process.env, NODE_OPTIONS: `--no-addons --import=${witness}`, [WITNESS_FOLDER]: folder };
    const child = spawn(process.execPath, [ava, ...files], { cwd: root, env, stdio: ['ignore', output, output] });
    const [code] = (await once(child, 'exit')) as [number | null];
    return { exitCode: code ?? 1, testimonies: readdirSync(folder).map((name) => testimonyIn(join(folder, name))) };
  } finally {
    rmSync(folder, { recursive: true });
  }
}

function testimonyIn(file: string): Testimony {
  return JSON.parse(readFileSync(file, 'utf8')) as Testimony;
}

/**
 * Summarizes a test run. `isGood` is true if the tests passed and every process and thread reported that add-ons were
 * disabled and none was loaded.
 */
export function verdictOf({ exitCode, testimonies }: SuiteOutcome): {
  readonly isGood: boolean;
  readonly text: string;
} {
  const threads = testimonies.filter(({ thread }) => thread > 0).length;
  const guilty = testimonies.filter(({ addonsRefused, addons }) => !addonsRefused || addons.length > 0);
  const seen = `${testimonies.length - threads} processes and ${threads} worker threads told at their end what they had loaded`;
  const loaded = [...new Set(guilty.flatMap(({ addons }) => addons))];
  const finding =
    guilty.length === 0
      ? 'add-ons were refused in all of them, no .node file was loaded'
      : `${guilty.length} were not free of add-ons: ${loaded.join(', ') || 'they were not refused'}`;
  const isGood = exitCode === 0 && testimonies.length > 0 && guilty.length === 0;
  return { isGood, text: `${seen}: ${finding}. ava ended with ${exitCode}.` };
}
