/** Bodies of the deadlock detection frames. */

import { OwnerFilter } from '../../../src/base/owner-filter.ts';
import type { ReportPage } from '../../../src/lock/messages.ts';
import * as codec from '../../../src/protocol/deadlock-codec.ts';
import * as pages from '../../../src/protocol/deadlock-page-codec.ts';
import type { BodyCodec, Fields, FieldValue } from './layout.ts';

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
