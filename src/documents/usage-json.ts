/** The JSON document of `keyval usage` and `GET /usage`, and the choice of the prefixes that it lists. */

import * as v from 'valibot';
import type { Usage } from '../client/admin/usage-survey.ts';
import { type Amounts, shareOf, type UsageTree } from '../protocol/usage-tree.ts';
import { bytesField } from './key-json.ts';
import { QUOTA_SCHEMAS, type QuotaDocument } from './quota-json.ts';
import { count, type DocumentOf, flag, text, textOrBase64 } from './schema.ts';

export const USAGE_LIMIT = { default: 20, max: 200 } as const;
/** A folder with this share of the keys or bytes is listed at any depth, and regardless of the limit. */
const LARGE_SHARE = 0.04;

/**
 * The number and size of some keys. The bytes are the lengths of the keys and values, without replicas and overhead.
 */
const usageAmounts = v.object({ keys: count, bytes: count, keysWithoutTtl: count, bytesWithoutTtl: count });
const usageRest = v.object({ ...usageAmounts.entries, estimated: flag });
const usagePrefix = v.object({
  ...usageAmounts.entries,
  ...textOrBase64('prefix'),
  /** The number of listed prefixes that contain this one. */
  depth: count,
  /** True if the amounts may be too low. */
  estimated: flag,
});
const usageKey = v.object({ ...textOrBase64('key'), bytes: count, hasTtl: flag, truncated: flag });
const usageGap = v.object({ node: v.nullable(text), partitions: count, code: text, message: text });

export const USAGE_SCHEMAS = {
  Usage: v.object({
    total: usageAmounts,
    /** The listed prefixes. The largest comes first, and each is followed by its large subfolders. */
    prefixes: v.array(usagePrefix),
    /** The keys that have none of the listed prefixes. */
    other: usageRest,
    largestKeys: v.array(usageKey),
    complete: flag,
    missing: v.array(usageGap),
    /** The quotas that apply to keys with the prefix, if the caller may read their prefixes. Absent if there are none. */
    quotas: v.exactOptional(v.array(QUOTA_SCHEMAS.Quota)),
  }),
};

export type UsageDocument = DocumentOf<typeof USAGE_SCHEMAS.Usage>;
type UsagePrefix = UsageDocument['prefixes'][number];

/** Returns the document with the `limit` largest folders directly below the prefix, and all large ones. */
export function usageDocument(
  { prefix, root, largest, missing }: Usage,
  limit: number = USAGE_LIMIT.default,
  quotas: readonly QuotaDocument[] = [],
): UsageDocument {
  const prefixes: UsagePrefix[] = [];
  const list = (parent: UsageTree, path: Buffer, depth: number, estimated: boolean): void => {
    const ranked = [...parent.children].sort(([, a], [, b]) => b.bytes - a.bytes);
    for (const [rank, [name, folder]] of ranked.entries()) {
      if ((depth > 0 || rank >= limit) && shareOf(folder, root) < LARGE_SHARE) continue;
      const own = append(path, name);
      prefixes.push({ ...bytesField('prefix', own), depth, ...amountsOf((amount) => folder[amount]), estimated });
      list(folder, own, depth + 1, estimated || folder.isPruned);
    }
  };
  list(root, prefix, 0, root.isPruned);
  const top = prefixes.filter(({ depth }) => depth === 0);
  const other = amountsOf((amount) => top.reduce((rest, row) => rest - row[amount], root[amount]));
  return {
    total: amountsOf((amount) => root[amount]),
    prefixes,
    other: { ...other, estimated: root.isPruned },
    largestKeys: largest.map(({ name, ...rest }) => ({ ...bytesField('key', append(prefix, name)), ...rest })),
    complete: missing.length === 0,
    missing,
    ...(quotas.length > 0 && { quotas }),
  };
}

function append(path: Buffer, base64: string): Buffer {
  return Buffer.concat([path, Buffer.from(base64, 'base64')]);
}

function amountsOf(get: (amount: keyof Amounts) => number): Amounts {
  return {
    keys: get('keys'),
    bytes: get('bytes'),
    keysWithoutTtl: get('keysWithoutTtl'),
    bytesWithoutTtl: get('bytesWithoutTtl'),
  };
}
