/**
 * Checks that the simulated nodes record each lock in the mode that its holder expects (L7). While a mode conversion is
 * unacknowledged, the recorded mode may be stronger, but never so weak that a conflicting lock could be granted.
 */
import { isDownward, LOCK_MODE_NAMES } from '../../../src/base/lock-mode.ts';
import { modeOf } from '../../../src/client/input/lock-options.ts';
import type { Lock } from '../../../src/client/locks/lock.ts';
import type { SimCluster } from '../../../src/testing/cluster/sim-cluster.ts';
import { settledStateOf } from '../../../src/testing/observers/newest-state.ts';

const encoder = new TextEncoder();

export class KeptModes {
  readonly #cluster: SimCluster;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
  }

  /** Checks a lock that `session`, a hex session ID, considers held and is not converting at the moment. */
  check(key: string, lock: Lock, session: string): void {
    const recorded = this.#recordedMode(key, lock, session);
    const believed = modeOf(lock.mode);
    const isSettled = (lock.grantOf(lock.grant.keyText)?.unsettled ?? null) === null;
    if (recorded === null || (isSettled ? recorded === believed : isDownward(recorded, believed))) return;
    const text = `'${key}' is held in mode ${lock.mode} under ${lock.token}, but recorded in mode ${LOCK_MODE_NAMES[recorded]}`;
    this.#cluster.world.fail('L7', text);
  }

  /**
   * Returns the mode that the nodes record, or null if it is unknown because grants share the token or the session has
   * ended.
   */
  #recordedMode(key: string, { partition, token }: Lock, session: string): number | null {
    const state = settledStateOf(this.#cluster, partition);
    if (state === null) return null;
    const { locks, attachments } = state;
    const bytes = encoder.encode(key);
    const slot = locks.find(bytes, 0, bytes.length);
    const epoch = Number(token >> 32n);
    const operation = Number(BigInt.asIntN(32, token));
    const modes: number[] = [];
    for (let held = slot < 0 ? -1 : locks.firstGranted(slot); held >= 0; held = locks.grantedAfter(held)) {
      const previous = locks.previousGrantOf(held);
      const isNamed =
        locks.requests.hasToken(held, epoch, operation) ||
        (previous?.epoch === epoch && previous.operation === operation);
      if (isNamed && attachments.atSlot(locks.requests.attachment(held))?.session === session)
        modes.push(locks.requests.mode(held));
    }
    return modes.length === 1 ? (modes[0] as number) : null;
  }
}
