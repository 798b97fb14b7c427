/** Reads the VALUE operand, which is either the value itself or `-` for standard input. */

import { VALUE_BYTES_MAX } from '../../protocol/limits.ts';
import { encodeLosslessly } from './raw-bytes.ts';
import { readInput } from './streams.ts';

export const valueDetails = 'VALUE is stored byte for byte. Pass - to read it from standard input.';

/**
 * Returns the exact bytes of the operand, or of standard input if the operand is `-`.
 * @throws KeyvalError KV_TOO_LARGE if standard input exceeds the maximum value size.
 */
export function valueBytes(operand: string): Promise<Uint8Array> {
  return operand === '-' ? readInput(VALUE_BYTES_MAX) : Promise.resolve(encodeLosslessly(operand));
}
