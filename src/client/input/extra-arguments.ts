/** Rejects arguments that a method does not have, because ignoring them would hide a mistake such as a lost condition. */
import { describeValue } from '../../base/option-table.ts';
import { KeyvalError } from '../../errors.ts';

/** @throws KeyvalError KV_USAGE unless `extra` is undefined. `call` is the method with the parameters that it has. */
export function rejectExtraArgument(call: string, extra: unknown, advice: string): void {
  if (extra !== undefined)
    throw new KeyvalError('KV_USAGE', `${call} takes no further argument, got ${describeValue(extra)}; ${advice}`);
}

/**
 * Other values are ignored, because a bound `close` is often a listener that receives an event or a signal name.
 * @throws KeyvalError KV_USAGE if `extra` is a plain object.
 */
export function rejectCloseOptions(call: string, extra: unknown): void {
  if (extra?.constructor === Object) rejectExtraArgument(call, extra, 'it has no options');
}
