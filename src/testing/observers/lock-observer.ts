/**
 * Checks a partition's lock invariants after each log entry in a simulation: fencing tokens increase (L2), holders have
 * a session (L3), concurrent holders have compatible modes (L7), and ephemeral keys have an exclusive holder (C19).
 */
import { isCompatible } from '../../base/lock-mode.ts';
import { bytesToText } from '../../base/raw-text.ts';
import type { PartitionState } from '../../state/partition-state.ts';

export class LockObserver {
  readonly #fail: (rule: string, text: string) => void;
  /** The highest fencing token seen for each lock. */
  readonly #newest: Map<string, bigint> = new Map();
  /**
   * For each lock, the fencing tokens that were valid at the previous check, including those that undoing a conversion
   * would restore.
   */
  readonly #known: Map<string, ReadonlySet<bigint>> = new Map();

  constructor(fail: (rule: string, text: string) => void) {
    this.#fail = fail;
  }

  check({ keys, locks, attachments }: PartitionState, partition: number): void {
    let unheld = keys.ephemeralCount;
    for (let slot = locks.next(0); slot >= 0; slot = locks.next(slot + 1)) {
      const bytes = new Uint8Array(locks.keyLength(slot));
      locks.copyKey(slot, bytes, 0);
      const key = bytesToText(bytes);
      this.#checkTokens(locks, slot, key);
      this.#checkModes(locks, slot, key);
      const keySlot = unheld > 0 && locks.isHeldExclusively(slot) ? keys.find(bytes, 0, bytes.length) : -1;
      if (keySlot >= 0 && keys.isEphemeral(keySlot)) unheld -= 1;
      for (let held = locks.firstGranted(slot); held >= 0; held = locks.grantedAfter(held)) {
        const owner = locks.requests.attachment(held);
        if (!locks.requests.isAbandoned(held) && attachments.atSlot(owner) === null)
          this.#fail(
            'L3',
            `partition ${partition}: lock '${key}' is held by a session that is not attached to the partition`,
          );
      }
    }
    if (unheld > 0) this.#fail('C19', `partition ${partition}: ${unheld} ephemeral keys have no exclusive holder`);
  }

  /**
   * Checks that each new fencing token is greater than all earlier tokens of the lock (L2). An older token is allowed
   * only if it was held continuously or was restored by undoing a conversion.
   */
  #checkTokens(locks: PartitionState['locks'], slot: number, key: string): void {
    const known = this.#known.get(key);
    const newest = this.#newest.get(key) ?? 0n;
    const present = new Set<bigint>();
    for (let held = locks.firstGranted(slot); held >= 0; held = locks.grantedAfter(held)) {
      const token = tokenOf(locks.requests.tokenEpoch(held), locks.requests.tokenOperation(held));
      if (token <= newest && known?.has(token) !== true)
        this.#fail(
          'L2',
          `lock '${key}' was granted with fencing token ${token}, which is not greater than the earlier token ${newest}`,
        );
      if (token > (this.#newest.get(key) ?? 0n)) this.#newest.set(key, token);
      present.add(token);
      const previous = locks.previousGrantOf(held);
      if (previous !== undefined) present.add(tokenOf(previous.epoch, previous.operation));
    }
    this.#known.set(key, present);
  }

  /** Checks that all holders of a lock have mutually compatible modes (L7). */
  #checkModes(locks: PartitionState['locks'], slot: number, key: string): void {
    const { requests } = locks;
    const modes: number[] = [];
    for (let held = locks.firstGranted(slot); held >= 0; held = locks.grantedAfter(held)) {
      const mode = requests.mode(held);
      const other = modes.find((one) => !isCompatible(one, mode));
      if (other !== undefined) this.#fail('L7', `lock '${key}' is held in the incompatible modes ${other} and ${mode}`);
      modes.push(mode);
    }
  }
}

function tokenOf(epoch: number, operation: number): bigint {
  return (BigInt(epoch) << 32n) | BigInt(operation >>> 0);
}
