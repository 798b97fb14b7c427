/** Provides the check with which the snapshot loaders reject a malformed slice. */
import { KeyvalError } from '../../errors.ts';

/**
 * Rejects the snapshot with the reason `text` unless the condition is true.
 * @throws KeyvalError KV_BAD_FRAME if the condition is false.
 */
export function expect(condition: boolean, text: string): asserts condition {
  if (!condition)
    throw new KeyvalError('KV_BAD_FRAME', `invalid partition snapshot: ${text}; the snapshot must be sent again`);
}
