/**
 * Connects the clients of tests. Only tests of timeouts and of `connect` itself use the library's function directly.
 * The compatibility tests use this file with a build, so it may import only the public API.
 */
import { type ConnectOptions, connect as connectWithDefaults } from '../../src/client.ts';

/** Timeouts that a busy machine does not exceed. */
export const PATIENT = { timeoutMs: 60_000, connectTimeoutMs: 60_000 } as const;

/** Works like the library's `connect`, but the timeouts that the caller omits are those of `PATIENT`. */
export const connect = ((target?: unknown, options?: ConnectOptions<unknown>) =>
  target?.constructor === Object
    ? connectWithDefaults({ ...PATIENT, ...(target as object), ...options })
    : connectWithDefaults(target as string, { ...PATIENT, ...options })) as typeof connectWithDefaults;
