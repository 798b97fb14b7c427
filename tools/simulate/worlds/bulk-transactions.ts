/** Sends transactions with the limits of the Redis gateway. The client must be an internal one. */
import type { Client } from '../../../src/client/client.ts';
import type { WriteOptions } from '../../../src/client/input/request-options.ts';
import { Attempt } from '../../../src/client/transactions/attempt.ts';
import { type AtomicOperation, stepKey, stepsOf } from '../../../src/client/transactions/operations.ts';
import { BULK_LIMITS } from '../../../src/protocol/atomic-codec.ts';

export async function commitBulk(
  client: Client,
  operations: readonly AtomicOperation<string>[],
  options?: WriteOptions,
): Promise<void> {
  const parts = { ...client.transactionParts(options), limits: BULK_LIMITS };
  const steps = operations.flatMap((operation) => stepsOf([operation], parts.codec));
  await new Attempt(parts, null).commit(steps, [...steps.keys()]);
}

export async function readBulk(client: Client, keys: readonly string[]): Promise<(string | null)[]> {
  const attempt = new Attempt({ ...client.transactionParts(), limits: BULK_LIMITS }, null);
  const names = keys.map(stepKey);
  await attempt.read(names);
  return names.map((name) => attempt.valueOf(name)).map((bytes) => bytes && Buffer.from(bytes).toString());
}
