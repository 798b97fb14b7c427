/**
 * Runs clients that compete for one lock. The holder writes its fencing token to the lock's key as an ephemeral key,
 * which exists only while the lock is held. Checks after each log entry that every ephemeral key is deleted exactly
 * when its writer loses the lock (C19, C20).
 */
import type { Lock } from '../../../src/client/locks/lock.ts';
import { KeyvalError } from '../../../src/errors.ts';
import type { PartitionState } from '../../../src/state/partition-state.ts';
import { chance, spread } from '../../../src/testing/cluster/swarm.ts';
import type { World } from '../../../src/testing/world/world.ts';
import type { SideClient } from '../combined/side-client.ts';
import { EPHEMERAL_KEYS, LEADER_KEY } from './keys.ts';
import { formatRevision, formatValue, type Ledger, revisionOf } from './ledger.ts';

export function startLeaders(sides: readonly SideClient[]): void {
  const locks = new Map<SideClient, Lock>();
  for (const side of sides) {
    side.repeat('leader', async () => {
      await side.sleep(spread(side.random, 500, 4000));
      const options = { waitMs: 2000, fetch: false, delayMs: chance(side.random, 0.3) ? 1000 : 0 };
      const lock = await side.attempt('lead', side.client.lock(LEADER_KEY, options));
      if (lock instanceof KeyvalError) return true;
      // This lock must never have two holders. Even after its partition restarts and forgets the holder, the next grant
      // must wait until the previous holder's lease has expired (R9, C22).
      const rival = [...locks].find(([, other]) => other.held)?.[0];
      if (rival !== undefined && lock.held)
        side.load.cluster.world.fail('two holders', `${side.name} and ${rival.name} both hold '${LEADER_KEY}'`);
      locks.set(side, lock);
      await lead(side, lock);
      locks.delete(side);
      await side.attempt('lead', lock.release());
      return true;
    });
  }
}

async function lead(side: SideClient, lock: Lock): Promise<void> {
  do {
    await side.attempt('lead', lock.put(String(lock.token), { ephemeral: true }));
    await side.sleep(spread(side.random, 20, 3000));
  } while (side.load.running && chance(side.random, 0.3));
  if (chance(side.random, 0.3)) await side.attempt('lead', lock.convert('protected-read'));
}

export function checkEphemeralKeys(world: World, ledger: Ledger): void {
  /** For each existing ephemeral key, the fencing token of the lock under which the key was created. */
  const tokens = new Map<string, bigint>();
  const keys = EPHEMERAL_KEYS.map((key) => ({ key, bytes: Buffer.from(key), partition: ledger.of(key) }));
  const onEntry = (id: number, state: PartitionState): void => {
    for (const { key, bytes, partition } of keys) {
      if (partition.id !== id) continue;
      const value = partition.current.keys.get(key);
      const owner = tokens.get(key);
      if (value === undefined && owner === undefined) continue;
      const holder = exclusiveTokenOf(state, bytes);
      const where = `'${key}' is ${formatValue(value ?? null)} at ${formatRevision(partition.revision)}`;
      if (value === undefined) {
        if (holder === owner) world.fail('C20: ephemeral key removed', `${where}, but its lock is still held`);
        tokens.delete(key);
      } else if (!value.isEphemeral || holder !== (key === LEADER_KEY ? BigInt(value.text) : (owner ?? holder)))
        world.fail('C19: ephemeral key outlives its lock', `${where}, and its lock has the token ${holder}`);
      else tokens.set(key, holder);
    }
  };
  ledger.listeners.push({ onEntry });
}

/** Returns the token of the key's exclusive holder, or 0 if it has none. */
function exclusiveTokenOf({ locks }: PartitionState, key: Uint8Array): bigint {
  const slot = locks.find(key, 0, key.length);
  if (slot < 0 || !locks.isHeldExclusively(slot)) return 0n;
  const held = locks.firstGranted(slot);
  return revisionOf(locks.requests.tokenEpoch(held), locks.requests.tokenOperation(held));
}
