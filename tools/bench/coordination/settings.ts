/** The settings and results that the groups of the coordination benchmark share. */
import type { Comparison, Settings as StoreSettings } from '../store/comparison.ts';

export interface Settings extends Omit<StoreSettings, 'against'> {
  /** A temporary folder on tmpfs, so that etcd's syncs cost as little as possible. */
  readonly etcdFolder: string;
  readonly watchers: number;
  readonly failovers: number;
  readonly warmUpGrants: number;
  readonly burst: number;
  readonly participants: number;
}

/** A row of the report that is not compared with anything. It has one figure per round. */
export interface Measurement {
  readonly measure: string;
  readonly figures: readonly number[];
}

export type Row = Comparison | Measurement;
