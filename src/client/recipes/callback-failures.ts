/** Reports the failures of callbacks that run in the background, where no caller can receive an error. */
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';
import { runOutsideCall } from '../connection/async-context.ts';

export const ERROR_LENGTH_MAX = 500;
const CAUSES_MAX = 3;

/** The kind of the `onError` option. */
export const errorHandler = { words: 'a function', accepts: (value: unknown): boolean => typeof value === 'function' };

/**
 * Calls `onError`. If there is none, or if it fails too, passes KV_CALLBACK to `warn`, with `error` as its cause.
 * @param failure Starts the message, as in "the schedule 'a' failed".
 */
export function reportFailure(
  warn: (warning: KeyvalError) => void,
  failure: string,
  error: unknown,
  onError?: () => unknown,
): void {
  const emit = (suffix: string): void =>
    warn(new KeyvalError('KV_CALLBACK', `${failure}: ${errorText(error)}${suffix}`, { cause: error }));
  if (onError === undefined) emit('');
  else (async () => runOutsideCall(onError))().catch((thrown) => emit(`; onError threw ${errorText(thrown)}`));
}

/** Returns a short text for any thrown value. */
export function errorText(error: unknown): string {
  try {
    const text = String(error);
    return (text === '[object Object]' ? describeFields(error as object) : text)
      .slice(0, ERROR_LENGTH_MAX)
      .toWellFormed();
  } catch {
    return 'a value that cannot be converted to text';
  }
}

/** Like `errorText`, but adds the causes, without which `fetch failed` or an `AggregateError` explains nothing. */
export function errorTextWithCauses(error: unknown): string {
  let text = errorText(error);
  try {
    for (let depth = 0, outer = error as AggregateError; depth < CAUSES_MAX; depth += 1) {
      outer = outer?.cause ?? outer?.errors?.[0];
      if (!Error.isError(outer)) break;
      if (!text.includes(outer.message)) text += `; caused by ${errorText(outer)}`;
    }
  } catch {
    // A getter of the thrown value has failed, so the text so far is all that is known.
  }
  return errorText(text);
}

/** Formats an object's fields. It omits nested objects, which may be cyclic or contain a request's credentials. */
function describeFields(object: object): string {
  const fields = Object.entries(object).map(([name, value]) => `${name}: ${describeValue(value)}`);
  return `{ ${fields.join(', ')} }`;
}
