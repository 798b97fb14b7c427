/** Returns the code and the message of the error that a function throws. */
import type { KeyvalError } from '../../src/errors.ts';

export function refusal(run: () => unknown): string {
  try {
    run();
    return 'nothing';
  } catch (error) {
    return `${(error as KeyvalError).code}: ${(error as KeyvalError).message}`;
  }
}
