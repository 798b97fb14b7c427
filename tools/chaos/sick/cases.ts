/** Expands the options of the sick scenario into its cases, each of which runs on a new cluster. */
import type { StoreSetup } from '../../cluster/store.ts';
import { usage } from '../../options.ts';
import type { Partitioning } from '../one-partition.ts';
import { faultNamed } from './faults.ts';

export const SYSTEMS = ['keyval', 'etcd'] as const;
export const ROLES = ['backup', 'primary', 'commander', 'primary+commander'] as const;
export type Role = (typeof ROLES)[number];
/**
 * The roles that exist in etcd. An etcd follower corresponds to a backup, and its leader to a primary that is also the
 * commander.
 */
const ETCD_ROLES: readonly (Role | null)[] = [null, 'backup', 'primary+commander'];

export const GROUPS: ReadonlyMap<string, readonly string[]> = new Map([
  ['slow', ['delay:50', 'delay:200', 'delay:500', 'delay:1000', 'loss:5', 'loss:20', 'freeze:300']],
  ['disks', ['slow-disk:500', 'hung-disk', 'full-disk']],
  ['links', ['flap:1000', 'forget', 'uniform:100', 'uniform:500']],
  ['kills', ['delay:200+kill-primary', 'delay:200+kill-backup', 'hung-disk+kill-primary']],
  ['false-alarms', ['full-load', 'import', 'jitter:20', 'zones']],
]);

export interface Setup extends Partitioning {
  readonly system: (typeof SYSTEMS)[number];
  readonly nodes: number;
  readonly mode: StoreSetup['mode'];
}

export interface Case extends Setup {
  /** The name of the fault, such as `delay:100`, and the number in it, or 0. */
  readonly fault: string;
  readonly amount: number;
  /** The role of the sick node, or null if the fault affects all nodes. */
  readonly role: Role | null;
  /** The role of the second node, which is killed when the sick one has been set aside. */
  readonly kill: 'primary' | 'backup' | null;
}

export interface Selection {
  /** The names of faults and of their groups, separated by commas. */
  readonly faults: string;
  readonly roles: readonly Role[];
  readonly nodes: readonly number[];
  readonly storeModes: readonly Setup['mode'][];
  readonly systems: readonly Setup['system'][];
}

/** Returns every meaningful combination. @throws KeyvalError KV_USAGE if a fault is unknown or there is no case */
export function selectCases({ faults, roles, nodes: sizes, storeModes, systems }: Selection): Case[] {
  if (sizes.some((size) => size < 3)) throw usage(`--nodes must be at least 3, got ${sizes}`);
  const modesOf = (system: Setup['system']): readonly Setup['mode'][] => (system === 'etcd' ? ['through'] : storeModes);
  const setups = sizes.flatMap((nodes) =>
    systems.flatMap((system) => modesOf(system).map((mode) => ({ system, nodes, mode }))),
  );
  const cases: Case[] = [];
  for (const name of faults.split(',').flatMap((given) => GROUPS.get(given) ?? given)) {
    const kill = (['primary', 'backup'] as const).find((role) => name.endsWith(`+kill-${role}`)) ?? null;
    const fault = kill === null ? name : name.slice(0, name.lastIndexOf('+'));
    const amount = Number(fault.split(':')[1] ?? 0);
    const { scope, layout } = faultNamed(fault);
    if (kill !== null && scope !== 'node') throw usage(`+kill-${kill} must follow a fault of one node, got '${name}'`);
    if (kill !== null && layout?.hasSmallDisks)
      throw usage(`${fault} sets no node aside, so +kill-${kill} cannot follow it`);
    for (const role of scope === 'node' ? roles : [null]) {
      const suitsEtcd = ETCD_ROLES.includes(role) && kill === null && scope !== 'benign' && !layout?.hasSmallDisks;
      for (const setup of setups) {
        if (setup.system === 'keyval' || suitsEtcd) cases.push({ ...setup, fault, amount, role, kill });
      }
    }
  }
  if (cases.length > 0) return cases;
  throw usage(
    'no selected case applies to etcd, which sets no node aside and has only the roles backup and primary+commander',
  );
}

/** Returns the fault, the role, the cluster size and the store mode, or `etcd` in its place. */
export function labelsOf({ fault, kill, role, nodes, system, mode }: Case): string[] {
  return [
    kill === null ? fault : `${fault}+kill-${kill}`,
    role ?? 'all',
    `${nodes}`,
    system === 'etcd' ? system : mode,
  ];
}
