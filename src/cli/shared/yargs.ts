/** Loads yargs. The build replaces this module with a bundle of it, which loads faster (tools/build/yargs.ts). */
import createParser, { type Argv } from 'yargs';

/** Returns a new parser for `args`. */
export function yargs(args: readonly string[]): Argv {
  return createParser(args);
}
