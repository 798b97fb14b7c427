/** Defines the event counters and the Raft settings of the seeded simulations. */
import { defaultRaftSettings, type RaftSettings } from '../../../src/raft/settings.ts';

/** These limits are small, so that the simulations reach each of them. */
export const narrowSettings: RaftSettings = {
  ...defaultRaftSettings,
  messageBytesMax: 400,
  inFlightMessagesMax: 4,
  inFlightBytesMax: 1500,
  entryBytesMax: 300,
  uncommittedBytesMax: 3000,
  logBytesMax: 20_000,
  keptEntries: 5,
  compactEntries: 40,
  compactBytes: 10_000,
  applyBytesMax: 500,
};

export interface Counts {
  steps: number;
  messages: number;
  lost: number;
  doubled: number;
  terms: number;
  proposals: number;
  committed: number;
  crashes: number;
  torn: number;
  pauses: number;
  cuts: number;
  changes: number;
  transfers: number;
  snapshotsSent: number;
  rejections: number;
  refusals: number;
}

export const zero: Counts = {
  steps: 0,
  messages: 0,
  lost: 0,
  doubled: 0,
  terms: 0,
  proposals: 0,
  committed: 0,
  crashes: 0,
  torn: 0,
  pauses: 0,
  cuts: 0,
  changes: 0,
  transfers: 0,
  snapshotsSent: 0,
  rejections: 0,
  refusals: 0,
};
