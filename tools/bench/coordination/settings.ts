/** The settings and results that the groups of the coordination benchmark share. */
import type { Settings as StoreSettings } from '../store/comparison.ts';

export interface Settings extends StoreSettings {
  /** A temporary folder on tmpfs, so that etcd's syncs cost as little as possible. */
  readonly etcdFolder: string;
  readonly watchers: number;
  readonly failovers: number;
  readonly warmUpGrants: number;
  readonly burst: number;
  readonly participants: number;
}
