/** The use of a memory quota, as `GET /status`, `GET /usage` and `keyval usage` report it. */
import * as v from 'valibot';
import { count, type DocumentOf, flag, text } from './schema.ts';

export const QUOTA_SCHEMAS = {
  Quota: v.object({
    prefix: text,
    quotaBytes: count,
    /** How the quota evicts, by its own policy or the cluster's setting. It is absent if the quota does not evict. */
    eviction: v.exactOptional(v.picklist(['lru', 'ttl'])),
    /** The node on which the prefix uses the most. `usedBytes` and `unevictableBytes` are from that node. */
    node: text,
    usedBytes: count,
    /** The part of `usedBytes` that eviction cannot free, which is all of it while eviction is off. */
    unevictableBytes: count,
    /** The sum over the nodes since each has started, as is `rejectedWrites`. */
    evictedKeys: count,
    rejectedWrites: count,
    /** Present if a node has rejected a write for this quota within the last minute. */
    hasRecentRejection: v.exactOptional(flag),
  }),
};

export type QuotaDocument = DocumentOf<typeof QUOTA_SCHEMAS.Quota>;
