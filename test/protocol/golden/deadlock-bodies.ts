/** Bodies of the deadlock detection frames. */

import { OwnerFilter } from '../../../src/base/owner-filter.ts';
import type { ReportedLock, ReportPage } from '../../../src/lock/messages.ts';
import * as codec from '../../../src/protocol/deadlock-codec.ts';
import * as pages from '../../../src/protocol/deadlock-page-codec.ts';
import { type BodyCodec, type Fields, type FieldValue, ofLayout } from './layout.ts';

export const asked: BodyCodec = ofLayout([['after', 'u32', codec.DEADLOCK_AFTER]]);

/** The manifest stores the decoded locks unchanged, except that a null `converts` is stored as 0. */
export const reported: BodyCodec = {
  read: (body) => {
    const locks = codec.decodeReport(body, 0, body.length);
    if (locks === null) throw new Error('refused as malformed');
    const shown = locks.map((lock) => ({
      ...lock,
      waits: lock.waits.map((wait) => ({ ...wait, converts: wait.converts ?? 0 })),
    }));
    return { locks: shown as unknown as FieldValue };
  },
  write: (writer, { locks }) => {
    const meant = (locks as unknown as readonly ReportedLock[]).map((lock) => ({
      ...lock,
      waits: lock.waits.map((wait) => ({ ...wait, converts: (wait.converts as unknown) === 0 ? null : wait.converts })),
    }));
    codec.encodeReport(writer, meant);
  },
};

export const condemned: BodyCodec = {
  read: (body) => {
    const one = codec.decodeVictim(body, 0, body.length);
    if (one === null) throw new Error('refused as malformed');
    return { ...one } as unknown as Fields;
  },
  write: (writer, fields) => codec.encodeVictim(writer, fields as unknown as codec.DeadlockVictim),
};

function ownersOf(buckets: FieldValue | undefined): OwnerFilter | null {
  if (buckets === undefined) return null;
  const owners = new OwnerFilter();
  for (const bucket of buckets as unknown as readonly number[]) owners.add(bucket);
  return owners;
}

export const search: BodyCodec = {
  read: (body) => {
    const request = pages.decodeSearch(body, 0, body.length);
    if (request === null) throw new Error('refused as malformed');
    const { owners, ...rest } = request;
    return { ...rest, ...(owners && { owners: owners.buckets }) } as unknown as Fields;
  },
  write: (writer, fields) =>
    pages.encodeSearch(writer, { ...(fields as unknown as pages.SearchRequest), owners: ownersOf(fields.owners) }),
};

export const page: BodyCodec = {
  read: (body) => {
    const one = pages.decodePage(body, 0, body.length);
    if (one === null) throw new Error('refused as malformed');
    const { holders, ...rest } = one;
    return { ...rest, ...(holders && { holders: holders.buckets }) } as unknown as Fields;
  },
  write: (writer, fields) =>
    pages.encodePage(writer, { ...(fields as unknown as ReportPage), holders: ownersOf(fields.holders) }),
};
