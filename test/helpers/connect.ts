/**
 * Connects the clients of tests. Only tests of timeouts and of `connect` itself use the library's function directly.
 */
import { type ConnectOptions, type ConnectTarget, resolveConnectArguments } from '../../src/client/input/options.ts';
import { connect as connectWithDefaults } from '../../src/client.ts';

/** Timeouts that a busy machine does not exceed. */
export const PATIENT = { timeoutMs: 60_000, connectTimeoutMs: 60_000 } as const;

/** Works like the library's `connect`, but the timeouts that the caller omits are those of `PATIENT`. */
export const connect = (async (target?: ConnectTarget<unknown>, given: ConnectOptions<unknown> = {}) => {
  const { endpoints, options } = resolveConnectArguments(target, given, process.env.KEYVAL_ENDPOINTS);
  return await connectWithDefaults(endpoints, { ...PATIENT, ...options });
}) as typeof connectWithDefaults;
