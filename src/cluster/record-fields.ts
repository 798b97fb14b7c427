/** The valid ranges and patterns for the fields of encoded cluster maps and commands. */
import { NO_MEMBER } from './cluster-map.ts';

export const SLOT_MAX: number = NO_MEMBER - 1;
export const NODE_ID_MAX: number = 2 ** 48 - 1;
/** The maximum number of removed node IDs that the cluster map retains. */
export const REMOVED_MAX = 1000;
export const EPOCH_MAX = 0xffff_ffff;
export const PARTITIONS_MAX = 16_384;
/** The largest Unix time in milliseconds that fits a 48-bit wire field. */
export const UNIX_MS_MAX: number = 2 ** 48 - 1;
export const UNIX_SECONDS_MAX: number = EPOCH_MAX;
export const WAIT_MS_MAX = 0xffff_ffff;

export const INCARNATION: RegExp = /^[0-9a-f]{16}$/;
/** Matches a member's previous incarnation, or the empty string if there was none. */
export const PREVIOUS_INCARNATION: RegExp = /^(?:[0-9a-f]{16})?$/;
/** A loose check for `host:port`. The address is fully validated only when a node connects to it. */
export const ADDRESS: RegExp = /^[!-~]{1,300}$/;
export const ZONE: RegExp = /^.{0,255}$/su;
export const CLUSTER_TEXT: RegExp = /^.{0,255}$/su;

export const ROLES = ['data', 'witness'] as const;
/** The member roles from cluster version 5 on. A node never requests the role `standby`; the reducer assigns it. */
export const MEMBER_ROLES = ['data', 'witness', 'standby'] as const;
export const HEALTHS = ['up', 'down', 'leaving'] as const;
export const LOSS_CHOICES = ['stop', 'empty'] as const;
export const LOSS_SETTINGS = ['stop', 'empty', 'auto'] as const;
export const PRIMARY_CHOICES = ['together', 'spread'] as const;
export const VERSION_MAX = 0xffff;
/** The number of concurrent requests to erase that the cluster map can tell apart (S41). */
export const ERASURE_TOKENS_MAX = 64;
