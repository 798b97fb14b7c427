/**
 * A client loop that publishes pub/sub messages, alone and in transactions. The channels have the same names as watched
 * keys, so that the checks notice if a watch receives a message, or a subscription receives a key change.
 */
import type { AtomicOperation } from '../../../src/client/transactions/operations.ts';
import { KeyvalError } from '../../../src/errors.ts';
import { chance, pick, spread } from '../../../src/testing/cluster/swarm.ts';
import type { SideClient } from '../combined/side-client.ts';
import { ALL_KEYS, GROUPS } from './keys.ts';
import type { MessageLog } from './message-log.ts';

const THINK_MS = { least: 50, most: 2000 } as const;

export function startPublisher(side: SideClient, log: MessageLog): void {
  const { client, random, name } = side;
  let count = 0;
  const nextValue = (): string => `${name}#${count++}`.padEnd(pick(random, [0, 0, 400]), '.');

  const publishOne = (values: string[]): Promise<bigint> => {
    values.push(nextValue());
    return client.publish(pick(random, ALL_KEYS), values[0] as string);
  };

  const publishSeveral = async (values: string[]): Promise<bigint> => {
    const { marker, expiring } = pick(random, GROUPS);
    for (let left = 1 + random.below(4); left > 0; left -= 1) values.push(nextValue());
    const operations = values.map(
      (value): AtomicOperation<string> => ({ publish: pick(random, [marker, expiring]), value }),
    );
    if (chance(random, 0.3)) operations.push({ check: expiring, exists: chance(random, 0.5) });
    if (chance(random, 0.5)) operations.push({ put: expiring, value: nextValue(), ttlMs: 2000 });
    return (await client.atomic(operations)).revision;
  };

  side.repeat('messages', async () => {
    const values: string[] = [];
    const result = await side.attempt('publish', pick(random, [publishOne, publishSeveral])(values));
    for (const value of values) {
      if (!(result instanceof KeyvalError)) log.onReported(value, result);
      else if (result.outcome === 'not-done') log.onReported(value, null);
    }
    await side.sleep(spread(random, THINK_MS.least, THINK_MS.most));
    return true;
  });
}
