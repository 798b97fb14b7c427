/** The JSON document of `keyval usage` and `GET /usage`, and the choice of the prefixes that it lists. */
import type { Usage } from '../client/admin/usage-survey.ts';
import { type Amounts, shareOf, type UsageTree } from '../protocol/usage-tree.ts';
import { bytesField } from './key-json.ts';
import type { QUOTA_SHAPES, QuotaDocument } from './quota-json.ts';
import type { DocumentOf } from './schema.ts';

export const USAGE_LIMIT = { default: 20, max: 200 } as const;
/** A folder with this share of the keys or bytes is listed at any depth, and regardless of the limit. */
const LARGE_SHARE = 0.04;

export const USAGE_SHAPES = {
  /**
   * The number and size of some keys. The bytes are the lengths of the keys and values, without replicas and overhead.
   */
  usageAmounts: { keys: 'count', bytes: 'count', keysWithoutTtl: 'count', bytesWithoutTtl: 'count' },
  usageRest: { '...': 'usageAmounts', estimated: 'flag' },
  usagePrefix: {
    '...': 'usageAmounts',
    'prefix?': 'text',
    'prefix64?': 'base64',
    /** The number of listed prefixes that contain this one. */
    depth: 'count',
    /** True if the amounts may be too low. */
    estimated: 'flag',
  },
  usageKey: { 'key?': 'text', 'key64?': 'base64', bytes: 'count', hasTtl: 'flag', truncated: 'flag' },
  usageGap: { node: 'text | null', partitions: 'count', code: 'text', message: 'text' },
  Usage: {
    total: 'usageAmounts',
    /** The listed prefixes. The largest comes first, and each is followed by its large subfolders. */
    prefixes: 'usagePrefix[]',
    /** The keys that have none of the listed prefixes. */
    other: 'usageRest',
    largestKeys: 'usageKey[]',
    complete: 'flag',
    missing: 'usageGap[]',
    /** The quotas that apply to keys with the prefix, if the caller may read their prefixes. Absent if there are none. */
    'quotas?': 'Quota[]',
  },
} as const;

export type UsageDocument = DocumentOf<typeof USAGE_SHAPES & typeof QUOTA_SHAPES, 'Usage'>;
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
