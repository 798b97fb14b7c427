/** The CLUS command `announce`, with which a client reports an action that consists of many ordinary requests. */
import { bytesToText } from '../base/raw-text.ts';

export const ANNOUNCED_ACTIONS = [
  'delete-prefix',
  'import',
  'restore',
  'rollback',
  'purge-history',
  'pause-schedule',
  'resume-schedule',
  'run-schedule',
  'remove-schedule',
] as const;

export type AnnouncedAction = (typeof ANNOUNCED_ACTIONS)[number];

/** The audit trail shows this many characters of a text, or bytes of a key. */
const AUDIT_TEXT_MAX = 256;

export interface Announcement {
  readonly command: 'announce';
  readonly action: AnnouncedAction;
  /** The key or prefix, the name of the schedule, or the source of an import. */
  readonly target: string;
  /** The backup file of a restore, or the time of a rollback. */
  readonly source?: string;
  /** The number of later announcements that the client has dropped. */
  omitted?: number;
}

/** Returns the start of a text or key, followed by an ellipsis if it is too long for the audit trail. */
export function shortenForAudit(name: string | Uint8Array): string {
  const start =
    typeof name === 'string' ? name.slice(0, AUDIT_TEXT_MAX) : bytesToText(name.subarray(0, AUDIT_TEXT_MAX));
  return name.length > AUDIT_TEXT_MAX ? `${start}…` : start;
}
