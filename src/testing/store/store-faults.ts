/** Implements the simulator's faults for the durable store. fault-runner.ts implements the other faults. */
import type { FaultAction } from '../cluster/fault-runner.ts';
import type { Fault, StoreFaultKind } from '../cluster/faults.ts';
import type { Seat, SimCluster } from '../cluster/sim-cluster.ts';
import { chance, pick } from '../cluster/swarm.ts';
import type { MachineStore, StoreFailureMode } from './machine-store.ts';

export function storeFaults(cluster: () => SimCluster): Record<StoreFaultKind, FaultAction> {
  const storeOf = ({ target }: Fault): MachineStore => (cluster().seats[target % cluster().seats.length] as Seat).store;
  const inject = (fault: Fault, modes: readonly StoreFailureMode[]): (() => void) => {
    const stores = fault.peer < 0 ? cluster().seats.map(({ store }) => store) : [storeOf(fault)];
    const ends = stores.map((store) => store.injectFailure(pick(store.random, modes)));
    return () => {
      for (const end of ends) end();
    };
  };
  return {
    failStore: (fault) => inject(fault, ['down', 'full']),
    slowStore: (fault) => inject(fault, ['slow', 'stalled']),
    doubtStore: (fault) => inject(fault, ['unanswered', 'unanswered', 'cut']),
    refuseRows: (fault) => refuseRows(storeOf(fault)),
    damageStore: (fault) => damage(storeOf(fault)),
    restoreStore: (fault) => storeOf(fault).database.backUp(),
  };
}

function refuseRows({ choice, shared }: MachineStore): (() => void) | null {
  if (choice?.kind !== 'shared') return null;
  shared.refuses = (key): boolean => key.includes('1}');
  return () => {
    shared.refuses = (): boolean => false;
  };
}

function damage({ choice, database, random }: MachineStore): (() => void) | null {
  const keys = [...database.copies.values()].flatMap(({ rows }) => [...rows.keys()]);
  if (keys.length === 0) return null;
  if (choice?.kind === 'local' && chance(random, 0.3)) database.makeUnreadable();
  else database.flip(pick(random, keys));
  return () => undefined;
}
