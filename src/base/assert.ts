/**
 * Assertions that detect bugs. They stay enabled in production and crash the process (TigerStyle, "Safety"). Expected
 * failures are reported as return values or as a `KeyvalError` instead. The message is evaluated even when the
 * condition holds, so use a constant string on hot paths.
 */

/** Indicates a bug in keyval itself. It is not meant to be caught and terminates the process. */
export class AssertionError extends Error {
  override readonly name = 'AssertionError';
}

/** Throws an AssertionError if `condition` is false, and narrows types for the compiler otherwise. */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/** Marks the default case of an exhaustive `switch`. A missing case is a compile error, and throws at run time. */
export function unreachable(x: never): never {
  throw new AssertionError(`unreachable: ${String(x)}`);
}
