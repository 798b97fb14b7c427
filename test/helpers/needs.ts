/** Declares tests that need more than Node.js and npm. They are skipped where it is missing, and the run lists them. */
import test, { type Implementation, type Macro } from 'ava';
import { REQUIREMENTS, type RequirementName } from '../../tools/test/requirements.ts';
import { skippedTitle } from '../../tools/test/skips.ts';

export type Declare = <Args extends unknown[]>(
  title: string,
  body: Implementation<Args> | Macro<Args>,
  ...args: Args
) => void;

/**
 * Returns ava's `test` if all requirements are met, and otherwise a function that declares skipped tests. ava runs no
 * hooks in a file whose tests are all skipped.
 *
 * @example
 * needs('postgres').serial('rows survive a restart', async (t) => { ... });
 */
export function needs(...names: RequirementName[]): Declare & { readonly serial: Declare } {
  const missing = names.filter((name) => !REQUIREMENTS[name].isMet());
  if (missing.length === 0) return test;
  const skip: Declare = (title, ..._unused) => test.skip(skippedTitle(title, missing), () => undefined);
  return Object.assign(skip, { serial: skip });
}
