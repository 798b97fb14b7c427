/**
 * Handles arguments and environment variables that are not valid UTF-8. Node.js decodes them with U+FFFD in place of
 * the invalid bytes, which could turn two different keys into the same key. This file recovers the original bytes. Keys
 * and values may contain such bytes, and all other arguments are rejected if they do.
 */
import { redactCredentials } from '../../base/secret.ts';
import { usage } from '../../errors.ts';
import { processStrings } from '../../io/process/proc-files.ts';
import { decodeLosslessly } from './raw-bytes.ts';
import type { RawValues } from './values.ts';

const REPLACEMENT = '\ufffd';
/** The options whose value is a key. */
const KEY_OPTIONS: readonly string[] = ['lock-key'];

type Environment = Readonly<Record<string, string | undefined>>;

/**
 * Returns `argv`, the last arguments of this process, with invalid bytes restored as `decodeLosslessly` represents
 * them. It also checks the KEYVAL_* variables.
 * @throws KeyvalError KV_USAGE if a variable is not valid UTF-8, or if a U+FFFD may have replaced bytes that are lost
 */
export function exactArguments(
  argv: readonly string[],
  environment: Environment = process.env,
  read: typeof processStrings = processStrings,
): readonly string[] {
  for (const [name, value] of Object.entries(environment)) {
    if (!name.startsWith('KEYVAL_') || !value?.includes(REPLACEMENT)) continue;
    const entry = `${name}=${value}`;
    const original = read('environ').find((bytes) => bytes.toString() === entry);
    // The message omits the value, which may be a password.
    if (!restore(entry, original, name, environment).isWellFormed())
      throw usage(`${name} is not valid UTF-8; convert its value to UTF-8`);
  }
  if (!argv.some((argument) => argument.includes(REPLACEMENT))) return argv;
  const originals = read('cmdline');
  return argv.map((argument, at) =>
    argument.includes(REPLACEMENT)
      ? restore(argument, originals.at(at - argv.length), `argument ${at + 1}`, environment)
      : argument,
  );
}

function restore(decoded: string, original: Buffer | undefined, name: string, environment: Environment): string {
  const problem = `${name} contains U+FFFD, which may have replaced bytes that are not valid UTF-8`;
  const alternative = 'pass a key with --base64-key and a value on standard input';
  if (original?.toString() !== decoded)
    throw usage(`${problem}, and the original bytes are not available; ${alternative}`);
  const exact = decodeLosslessly(original);
  // npm and npx are Node.js programs too, so they replace invalid bytes before they start this process.
  if (exact === decoded && environment.npm_lifecycle_event !== undefined)
    throw usage(`${problem}, as npm and npx do; run the program without them, or ${alternative}`);
  return exact;
}

/**
 * Checks that a command-line argument is valid UTF-8. `name` identifies the argument in the error message.
 * @throws KeyvalError KV_USAGE if it is not.
 */
export function requireUtf8(name: string, argument: string, fix = 'convert it to UTF-8'): void {
  if (!argument.isWellFormed()) throw usage(`${name} is not valid UTF-8: '${redactCredentials(argument)}'; ${fix}`);
}

/** @throws KeyvalError KV_USAGE if the value of an option other than a key is not valid UTF-8 */
export function requireUtf8Options({ _, ...options }: RawValues): void {
  for (const [name, given] of Object.entries(options)) {
    if (KEY_OPTIONS.includes(name) || name === '$0') continue;
    for (const value of [given].flat()) if (typeof value === 'string') requireUtf8(`--${name}`, value);
  }
}
